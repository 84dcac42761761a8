import EtcdClient
import EtcdDNS

/// The instances of one cluster, by service and by DNS name. Each change touches only the lists that its instances are in.
struct Catalog: Sendable {
    struct Service {
        var instances: [Instance] = []
        var healthyCount = 0
        /// The sum of its instances' digests.
        var digest: UInt64 = 0
    }

    /// A name in the zone. It exists while an instance has it or a name below it (RFC 8020).
    struct Node {
        /// The healthy instances whose name it is, and those that have it by a tag.
        fileprivate var named: [Instance] = []
        fileprivate var tagged: [Instance] = []
        /// With the unhealthy ones.
        fileprivate var namedCount: Int32 = 0
        fileprivate var taggedCount: Int32 = 0
        fileprivate var references: Int32 = 0

        /// The service `admin.web` hides the tag `admin` of `web`, also while it fails.
        var healthy: [Instance] { namedCount > 0 ? named : tagged }

        fileprivate mutating func apply(_ change: Int, to instance: Instance, byTag: Bool) {
            if byTag { taggedCount += Int32(change) } else { namedCount += Int32(change) }
            guard instance.isHealthy else { return }
            if byTag {
                tagged.apply(change, to: instance) { $0.precedesInDNS(instance) }
            } else {
                named.apply(change, to: instance) { $0.precedesInDNS(instance) }
            }
        }
    }

    private struct Stored {
        var first: Instance
        var layout: Int32
        /// The last listing of its layout that had begun when it was written.
        var listing: Int32
    }

    let layouts: [Etcd.RegistryLayout]
    private let maximumKeys: Int
    private var stored: [[UInt8]: Stored] = [:]
    /// The keys of failing instances have a limit of their own, so that they displace none that serve.
    private var failingKeys = 0
    private var listings: [Int32]
    var hosts = HostTable()
    /// By their names in lower case.
    private(set) var services: [String: Service] = [:]
    private(set) var nodes: [DNSName: Node] = [:]
    /// How many instances have each address.
    private(set) var addresses: [IPAddress: Int32] = [:]
    private(set) var digest: UInt64 = 0
    private(set) var counts = (all: 0, healthy: 0)

    init(layouts: [Etcd.RegistryLayout], maximumKeys: Int) {
        self.layouts = layouts
        self.maximumKeys = maximumKeys
        listings = layouts.map { _ in 0 }
    }

    /// Replaces what the key held. Returns why it is left out.
    mutating func apply(_ entry: Entry, layout: Int) -> Entry.Flaw? {
        remove(entry.key)
        guard let first = entry.first else { return entry.flaw }
        let isFailing = layouts[layout].isOfUnhealthy
        guard (isFailing ? failingKeys : stored.count - failingKeys) < maximumKeys else { return .tooMany }
        if isFailing { failingKeys += 1 }
        stored[entry.key] = Stored(first: first, layout: Int32(layout), listing: listings[layout])
        for instance in first.withFollowing { index(instance, layout: layout, change: 1) }
        return nil
    }

    /// A new listing replaces the keys in place, since a second copy would double the memory.
    mutating func beginListing(layout: Int) { listings[layout] &+= 1 }

    /// Removes the keys that the listing did not have.
    mutating func endListing(layout: Int) {
        let listing = listings[layout]
        let gone = stored.compactMap { $1.layout == layout && $1.listing != listing ? $0 : nil }
        for key in gone { remove(key) }
    }

    private mutating func remove(_ key: [UInt8]) {
        guard let old = stored.removeValue(forKey: key) else { return }
        if layouts[Int(old.layout)].isOfUnhealthy { failingKeys -= 1 }
        for instance in old.first.withFollowing { index(instance, layout: Int(old.layout), change: -1) }
    }

    func service(_ name: String) -> Service? { services[Etcd.ServiceInstance.folded(name)] }

    /// What a name relative to the zone stands for; nil if it does not exist.
    func node(_ name: DNSName, asTag: Bool = false) -> Node? {
        var node = nodes[name]
        if asTag {
            node?.namedCount = 0
            return node?.taggedCount ?? 0 > 0 ? node : nil
        }
        for layout in layouts {
            guard let key = Self.key(of: name, in: layout), let instance = stored[key]?.first, instance.hasHost
            else { continue }
            var own = node ?? Node()
            own.apply(1, to: instance, byTag: false)
            node = own
        }
        return node
    }

    /// The key whose record has `name` as its own. Such names are found by their keys, which saves a node for each instance.
    private static func key(of name: DNSName, in layout: Etcd.RegistryLayout) -> [UInt8]? {
        guard layout.hasNamesAsKeys else { return nil }
        let (labels, slash) = (name.labels, UInt8(ascii: "/"))
        guard labels.count > 1, !labels.contains(where: { $0.contains(slash) }) else { return nil }
        return Array(layout.root.utf8) + labels.reversed().joined(separator: [slash])
    }

    // MARK: The indexes

    private mutating func index(_ instance: Instance, layout: Int, change: Int) {
        let share = instance.digest &* UInt64(truncatingIfNeeded: change)
        let healthy = instance.isHealthy ? change : 0
        digest &+= share
        counts = (counts.all + change, counts.healthy + healthy)
        let name = Etcd.ServiceInstance.folded(instance.service)
        // Taken out, so that its list is changed in place.
        var service = services.removeValue(forKey: name) ?? Service()
        service.instances.apply(change, to: instance) { $0.precedes(instance) }
        service.healthyCount += healthy
        service.digest &+= share
        if !service.instances.isEmpty { services[name] = service }

        guard instance.hasHost else { return }
        if let address = instance.ipAddress {
            let count = addresses[address, default: 0] + Int32(change)
            addresses[address] = count > 0 ? count : nil
        }
        if case .name(let host) = instance.host { hosts.count(host, change) }
        for name in Self.names(of: instance, in: layouts[layout]) {
            update(name, change) { $0.apply(change, to: instance, byTag: false) }
        }
        for tag in instance.tags {
            guard let service = DNSName(name), let tagged = DNSName(tag)?.under(service) else { continue }
            update(tagged, change) { $0.apply(change, to: instance, byTag: true) }
        }
    }

    /// A node counts its instances and the nodes right below it.
    private mutating func update(_ name: DNSName, _ change: Int, _ body: (inout Node) -> Void = { _ in }) {
        var node = nodes.removeValue(forKey: name) ?? Node()
        let existed = node.references > 0
        node.references += Int32(change)
        body(&node)
        if node.references > 0 { nodes[name] = node }
        if existed != (node.references > 0), !name.parent.isRoot { update(name.parent, change) }
    }

    /// The names of an instance without its tags, relative to the zone. One that DNS cannot express is left out.
    static func names(of instance: Instance, in layout: Etcd.RegistryLayout) -> [DNSName] {
        var names: [DNSName] = []
        func add(_ name: DNSName?) { if let name, !names.contains(name) { names.append(name) } }
        add(DNSName(instance.service))
        guard layout.hasNamesAsKeys else { return names }
        // CoreDNS answers for a name with all keys below it.
        var name = DNSName.root
        add(name)
        for label in instance.key.dropFirst(layout.root.utf8.count).split(separator: UInt8(ascii: "/")) {
            guard let longer = DNSName(labels: [label])?.under(name) else { break }
            name = longer
            add(name)
        }
        if key(of: name, in: layout) == instance.key { names.removeAll { $0 == name } }
        return names
    }
}
