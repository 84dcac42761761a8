extension Etcd.ServiceRegistry {
    /// The instances of a service, in any letter case, or of all services, sorted by service and ID. Those that fail their check or drain
    /// are among them, with their ``Etcd/ServiceInstance/checkOutput``, if the user may read `unhealthy:` followed by the layout's prefix.
    public func allInstances(of service: String? = nil) async throws -> [Etcd.ServiceInstance] {
        try await instances(from: sources(of: service)) { _ in }
    }

    /// The layout's own keys, and those of its unhealthy instances if the user may read them.
    package func sources(of service: String?, withFailing: Bool = true) async throws -> [InstanceSource] {
        if service == nil { _ = try layout.allKeys() }
        var sources: [InstanceSource] = []
        for layout in withFailing ? [layout, layout.unhealthy] : [layout] {
            let all = KeyRange.prefix(layout.root)
            let own = service.map(layout.keys) ?? all
            if layout.isOfUnhealthy, try await !mayRead(own) { continue }
            var ranges = [own]
            if let service, !service.contains("/"), !layout.root.isEmpty, !layout.hasNamesAsKeys, try await mayRead(all)
            {
                ranges = try await spellings(of: "\(service)/", after: layout.root)
            }
            sources += ranges.map { InstanceSource(layout: layout, keys: $0, service: service) }
        }
        return sources
    }

    /// Reading this many keys in vain costs about as much as the requests that would avoid it.
    private static let fewKeys = 100

    /// Ranges that hold the keys that go on with `rest` in any letter case, and few others.
    private func spellings(of rest: Substring, after start: String) async throws -> [KeyRange] {
        guard let next = rest.first, try await etcd.count(.prefix(start)) > Self.fewKeys else {
            return [.prefix(start)]
        }
        var ranges: [KeyRange] = []
        for letter in Set(next.isASCII ? [next.uppercased(), next.lowercased()] : [String(next)]).sorted() {
            ranges += try await spellings(of: rest.dropFirst(), after: start + letter)
        }
        return ranges
    }

    private func mayRead(_ keys: KeyRange) async throws -> Bool {
        do {
            _ = try await etcd.count(keys)
            return true
        } catch EtcdError.permissionDenied {
            return false
        }
    }

    /// - Parameter leftOut: is told of each pair that is no instance.
    package func instances(
        from sources: [InstanceSource], leftOut: (Etcd.KeyValue) -> Void
    ) async throws -> [Etcd.ServiceInstance] {
        var (all, registered) = ([ServiceInstance](), Set<[String]>())
        for source in sources {
            for try await pair in try await etcd.scan(source.keys) {
                for instance in source.instances(in: pair, leftOut: leftOut) {
                    // One whose health changes has both keys for a moment.
                    if registered.insert([instance.service, instance.id, instance.address]).inserted
                        || !source.layout.isOfUnhealthy
                    {
                        all.append(instance)
                    }
                }
            }
        }
        return all.sorted { (ServiceInstance.folded($0.service), $0.id) < (ServiceInstance.folded($1.service), $1.id) }
    }
}

/// Keys among which the instances of one service are, or of all.
package struct InstanceSource: Sendable {
    package let layout: Etcd.RegistryLayout
    package let keys: Etcd.KeyRange
    let service: String?

    package init(layout: Etcd.RegistryLayout, keys: Etcd.KeyRange, service: String?) {
        (self.layout, self.keys, self.service) = (layout, keys, service)
    }

    /// - Parameter leftOut: is called if the pair should be an instance, and is none.
    package func instances(in pair: Etcd.KeyValue, leftOut: (Etcd.KeyValue) -> Void) -> [Etcd.ServiceInstance] {
        if let service {
            if layout.keys(service).contains(pair.key) {
                let found = layout.decode(service, pair)
                // The keys of one name in SkyDNS's layout include those of longer names.
                if found.isEmpty, layout.instances(in: pair).isEmpty { leftOut(pair) }
                return found
            }
            let start = ServiceInstance.folded("\(layout.root)\(service)/")
            guard ServiceInstance.folded(pair.key.string).utf8.starts(with: start.utf8) else { return [] }
        }
        let found = layout.instances(in: pair)
        if found.isEmpty { leftOut(pair) }
        return found
    }
}
