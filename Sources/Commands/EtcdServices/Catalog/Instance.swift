import EtcdClient
import EtcdDNS

/// A registered instance as it is served. It is shared by every list that it is in.
final class Instance: Sendable {
    enum Host {
        case address(IPAddress)
        case name(DNSName)
        /// The address is no host, so only HTTP serves the instance.
        case none
    }

    /// What CoreDNS gives a record without one.
    private static let usualPriority: UInt16 = 10

    let key: [UInt8]
    let service: String
    let tags: [String]
    /// The texts that only HTTP needs, each behind its length: the address, the ID unless that is the address, the version, and the
    /// names and values of the metadata. One allocation takes a third of the memory of strings and a dictionary.
    private let texts: [UInt8]
    /// The next instance of the same key.
    let next: Instance?
    let weight: Double
    let load: Double
    /// A hash of the pair that it came from.
    let digest: UInt64
    let host: Host
    let port: UInt16
    let priority: UInt16
    /// Its place among the instances of its key.
    let number: UInt16
    let isHealthy: Bool

    /// - Parameter instance: within the limits of ``Entry``.
    init(_ instance: Etcd.ServiceInstance, key: [UInt8], number: Int, digest: UInt64, next: Instance?) {
        self.key = key
        self.next = next
        service = instance.service
        tags = instance.tags
        let all =
            [instance.address, instance.id == instance.address ? "" : instance.id, instance.version]
            + instance.metadata.sorted { $0.key < $1.key }.flatMap { [$0.key, $0.value] }
        var texts: [UInt8] = []
        texts.reserveCapacity(all.reduce(0) { $0 + 2 + $1.utf8.count })
        for text in all {
            texts += [UInt8(text.utf8.count >> 8), UInt8(text.utf8.count & 0xFF)]
            texts += text.utf8
        }
        self.texts = texts
        weight = instance.weight
        load = instance.load
        self.digest = digest
        let parts = instance.hostAndPort
        host = parts.map { Self.host($0.host) } ?? .none
        port = parts?.port ?? 0
        priority = instance.metadata["priority"].flatMap { UInt16($0) } ?? Self.usualPriority
        self.number = UInt16(clamping: number)
        isHealthy = instance.isHealthy
    }

    private static func host(_ text: String) -> Host {
        if let address = IPAddress(text) { return .address(address) }
        let isName = Etcd.ServiceInstance.isHostName(text)
        return isName ? DNSName(text).map(Host.name) ?? .none : .none
    }

    /// This instance and the others of its key.
    var withFollowing: some Sequence<Instance> { sequence(first: self, next: \.next) }

    /// The metadata is sorted by name.
    var details: (address: String, id: String, version: String, metadata: [(name: String, value: String)]) {
        var rest = texts[...]
        func take() -> String {
            let length = Int(rest.removeFirst()) << 8 | Int(rest.removeFirst())
            defer { rest = rest.dropFirst(length) }
            return String(decoding: rest.prefix(length), as: UTF8.self)
        }
        let (address, id, version) = (take(), take(), take())
        var metadata: [(name: String, value: String)] = []
        while !rest.isEmpty { metadata.append((take(), take())) }
        return (address, id.isEmpty ? address : id, version, metadata)
    }

    var ipAddress: IPAddress? { if case .address(let address) = host { address } else { nil } }
    var hasHost: Bool { if case .none = host { false } else { true } }

    /// The weight of its SRV record, in which 0 is kept for instances that want no share.
    var wholeWeight: UInt16 { weight > 0 ? UInt16(min(max(weight.rounded(), 1), 65_535)) : 0 }

    /// The order of all lists: by priority, then by key.
    func precedes(_ other: Instance) -> Bool {
        guard priority == other.priority else { return priority < other.priority }
        return key == other.key ? number < other.number : key.lexicographicallyPrecedes(other.key)
    }
}

extension [Instance] {
    /// The first place whose instance is not `isBefore`.
    func boundary(_ isBefore: (Instance) -> Bool) -> Int {
        var (low, high) = (0, count)
        // Listings come in order.
        if let last, isBefore(last) { return count }
        while low < high {
            let middle = (low + high) / 2
            if isBefore(self[middle]) { low = middle + 1 } else { high = middle }
        }
        return low
    }

    /// Returns false if it is there already.
    @discardableResult
    mutating func insertInOrder(_ instance: Instance) -> Bool {
        let place = boundary { $0.precedes(instance) }
        guard place == count || self[place] !== instance else { return false }
        insert(instance, at: place)
        return true
    }

    mutating func removeInOrder(_ instance: Instance) {
        let place = boundary { $0.precedes(instance) }
        if place < count, self[place] === instance { remove(at: place) }
    }
}
