// What the commands need of a layout: they choose it by name, and read all services at once.
extension Etcd.RegistryLayout {
    package static let names = ["standard", "skydns", "go-micro", "go-kit", "grpc"]

    /// The layout that `NAME` or `NAME=PREFIX` stands for.
    package static func named(_ text: String, domain: String) throws(Etcd.ConfigurationError) -> Etcd.RegistryLayout {
        let parts = text.split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false)
        let prefix = parts.count == 2 ? String(parts[1]) : nil
        switch parts.first {
        case "standard": return prefix.map { .standard(prefix: $0) } ?? .standard
        case "skydns": return prefix.map { .skyDNS(domain: domain, prefix: $0) } ?? .skyDNS(domain: domain)
        case "go-micro": return prefix.map { .goMicro(prefix: $0) } ?? .goMicro()
        case "go-kit": return .goKit(under: prefix ?? "")
        case "grpc": return .grpc(under: prefix ?? "")
        default: throw ConfigurationError("the layout \"\(text)\" is none of \(names.joined(separator: ", "))")
        }
    }

    /// The keys of all services.
    package func allKeys() throws(Etcd.ConfigurationError) -> Etcd.KeyRange {
        guard !root.isEmpty else {
            throw ConfigurationError("this layout needs the prefix of its keys, as in --layout grpc=/rpc/")
        }
        return .prefix(root)
    }

    /// The instances that a pair encodes, of whichever service; empty if it is something else.
    package func instances(in pair: Etcd.KeyValue) -> [Etcd.ServiceInstance] {
        guard pair.key.array.starts(with: root.utf8) else { return [] }
        let path = String(decoding: pair.key.array.dropFirst(root.utf8.count), as: UTF8.self)
        if hasNamesAsKeys { return decode(String(path.prefix { $0 != "/" }), pair) }
        guard let slash = path.lastIndex(of: "/") else { return [] }
        return decode("", pair).compactMap { instance in
            var instance = instance
            if instance.service.isEmpty {
                // Both the name and the ID may have slashes.
                let hasID = path.hasSuffix("/" + instance.id)
                instance.service = String(hasID ? path.dropLast(instance.id.count + 1) : path[..<slash])
            }
            return instance.service.isEmpty ? nil : instance
        }
    }

    /// The instances of `service` that a pair encodes.
    package func instances(of service: String, in pair: Etcd.KeyValue) -> [Etcd.ServiceInstance] {
        decode(service, pair)
    }

    /// The pair that stands for `instance`.
    package func pair(for instance: Etcd.ServiceInstance) throws -> Etcd.KeyValue {
        KeyValue(key: Bytes(key(instance)), value: try encode(instance))
    }
}

// What `etcd services start` serves of one key. `etcdctl register` refuses more, which nobody would find.
extension Etcd.ServiceInstance {
    /// Each tag is a name in the server's index. Consul's users have a dozen.
    package static let maximumTags = 64
    /// Consul allows about as much metadata.
    package static let maximumBytes = 32 << 10

    /// The bytes of its names and metadata.
    package var byteCount: Int {
        ([service, id, address, version] + tags).reduce(0) { $0 + $1.utf8.count }
            + metadata.reduce(0) { $0 + $1.key.utf8.count + $1.value.utf8.count }
    }
}
