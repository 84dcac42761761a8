import EtcdClient
import EtcdDNS

/// All that is known, and which cluster answers for what. It has no clock, thread or socket.
struct Directory: Sendable {
    /// A cluster's place in ``Directory/copies``.
    enum Origin: Int, CaseIterable, Sendable {
        case primary, fallback
    }

    struct Copy: Sendable {
        var catalog: Catalog
        var freshness: Freshness

        /// Half of a first listing would be a wrong answer.
        var isLoaded: Bool { freshness.state != .loading }
    }

    /// A step of a layout's mirror, decoded.
    struct Step: Sendable {
        var entries: [Entry]
        var beginsListing = false
        var endsListing = false
    }

    private(set) var copies: [Copy]

    init(layouts: [Etcd.RegistryLayout], hasFallback: Bool, maximumKeys: Int) {
        let copy = Copy(
            catalog: Catalog(layouts: layouts, maximumKeys: maximumKeys), freshness: Freshness(layouts: layouts.count))
        copies = Array(repeating: copy, count: hasFallback ? 2 : 1)
    }

    var origins: [Origin] { Array(Origin.allCases.prefix(copies.count)) }

    subscript(origin: Origin) -> Copy {
        _read { yield copies[origin.rawValue] }
        _modify { yield &copies[origin.rawValue] }
    }

    /// Returns the keys that are left out.
    mutating func take(_ step: Step, from origin: Origin, layout: Int) -> [(key: [UInt8], flaw: Entry.Flaw)] {
        if step.beginsListing {
            self[origin].catalog.beginListing(layout: layout)
            self[origin].freshness.beganListing(layout: layout)
        }
        var flaws: [(key: [UInt8], flaw: Entry.Flaw)] = []
        for entry in step.entries {
            if let flaw = self[origin].catalog.apply(entry, layout: layout) { flaws.append((entry.key, flaw)) }
        }
        if step.endsListing {
            self[origin].catalog.endListing(layout: layout)
            self[origin].freshness.listed(layout: layout)
            self[origin].catalog.hosts.isLoading = !self[origin].isLoaded
        }
        return flaws
    }

    // MARK: Who answers

    private func isHealthy(_ service: String, in origin: Origin) -> Bool {
        origin.rawValue < copies.count && self[origin].isLoaded
            && self[origin].catalog.service(service)?.healthyCount ?? 0 > 0
    }

    /// The fallback answers for a service that has a healthy instance there and none here. Nil while nobody can answer.
    func origin(of service: String) -> Origin? {
        if !isHealthy(service, in: .primary), isHealthy(service, in: .fallback) { return .fallback }
        return self[.primary].isLoaded ? .primary : nil
    }

    /// What a name relative to the zone stands for. A nil node means that it does not exist.
    func find(_ name: DNSName, asTag: Bool = false) -> (origin: Origin, node: Catalog.Node?)? {
        let own = self[.primary].isLoaded ? self[.primary].catalog.node(name, asTag: asTag) : nil
        if own?.healthy.isEmpty != false, copies.count > 1, self[.fallback].isLoaded,
            let other = self[.fallback].catalog.node(name, asTag: asTag)
        {
            // A tag follows its service: it does not lead to the other cluster while the service is healthy here.
            if let first = other.healthy.first, origin(of: first.service) == .fallback { return (.fallback, other) }
            // Names below it may be answered from there.
            if own == nil, other.healthy.isEmpty, self[.primary].isLoaded { return (.primary, Catalog.Node()) }
        }
        return self[.primary].isLoaded ? (.primary, own) : nil
    }

    /// The cluster in which an instance has this address.
    func origin(of address: IPAddress) -> Origin? {
        origins.first { self[$0].isLoaded && self[$0].catalog.addresses[address] != nil }
    }

    func isStale(_ origin: Origin) -> Bool { self[origin].freshness.state == .stale }

    /// The services of all clusters that have been loaded, sorted.
    var serviceNames: [String] { Set(copies.filter(\.isLoaded).flatMap(\.catalog.services.keys)).sorted() }

    /// Changes when the answer about `service` does, or with nil that about all services.
    func digest(of service: String?) -> UInt64 {
        let sources = service.map { origin(of: $0).map { [$0] } ?? [] } ?? origins.filter { self[$0].isLoaded }
        return sources.reduce(0) { digest, origin in
            let catalog = self[origin].catalog
            let content = service.map { catalog.service($0)?.digest ?? 0 } ?? catalog.digest
            return Digest.mixed(digest &+ content &+ UInt64(1 + 2 * origin.rawValue + (isStale(origin) ? 1 : 0)))
        }
    }
}

extension Directory.Step {
    init(_ step: Etcd.Mirror.Step, in layout: Etcd.RegistryLayout) {
        var shared = Entry.Shared()
        switch step {
        case .page(let pairs, let isFirst, let isLast, _):
            self.init(
                entries: pairs.map { Entry($0, in: layout, sharing: &shared) }, beginsListing: isFirst,
                endsListing: isLast)
        case .changes(let batch):
            self.init(
                entries: batch.events.map {
                    $0.kind == .deleted ? Entry(deleting: $0.key.array) : Entry($0.pair, in: layout, sharing: &shared)
                })
        }
    }
}
