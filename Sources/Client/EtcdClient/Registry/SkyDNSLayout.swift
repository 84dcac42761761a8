extension Etcd.RegistryLayout {
    /// The layout of SkyDNS, which CoreDNS's etcd plugin reads: the instances of `web.service.etcd` are below
    /// `/skydns/etcd/service/web`.
    ///
    /// Weights are rounded to whole numbers from 1 on. The metadata `priority` and `ttl` become the record's. An instance that
    /// is not healthy is written without `host`, so that CoreDNS leaves it out.
    public static func skyDNS(domain: String = "service.etcd", prefix: String = "/skydns/") -> Etcd.RegistryLayout {
        let root = (prefix.hasSuffix("/") ? prefix : prefix + "/") + SkyDNSRecord.path(domain) + "/"
        return RegistryLayout(
            root: root,
            // A record may also be at the name's own key. "0" follows "/".
            keys: { .range(root + SkyDNSRecord.path($0), to: root + SkyDNSRecord.path($0) + "0") },
            key: { "\(root)\(SkyDNSRecord.path($0.service))/\(SkyDNSRecord.label($0.id))" },
            encode: { try Bytes(json: SkyDNSRecord($0)) },
            decode: { service, pair in
                let own = Array((root + SkyDNSRecord.path(service)).utf8)
                let rest = pair.key.array.dropFirst(own.count)
                guard pair.key.array.starts(with: own), rest.isEmpty || rest.first == UInt8(ascii: "/"),
                    let record = try? pair.value.decoded(as: SkyDNSRecord.self)
                else { return [] }
                return [record.instance(of: service, at: String(decoding: rest.dropFirst(), as: UTF8.self))]
            }, hasNamesAsKeys: true)
    }
}

/// A record as CoreDNS reads it, with fields for the rest of an instance, which CoreDNS ignores.
private struct SkyDNSRecord: Codable {
    /// Without one, CoreDNS lets resolvers keep a dead instance for five minutes.
    private static let usualTTL: UInt32 = 5
    /// What CoreDNS assumes of a record without these fields.
    private static let (usualWeight, usualPriority): (Int, UInt16) = (100, 10)

    var host: String?
    var port: UInt16?
    var priority: UInt16?
    var weight: Int?
    var ttl: UInt32?
    var unhealthyHost: String?
    var id: String?
    var service: String?
    var version: String?
    var load: Double?
    var tags: InstanceTags?
    var metadata: InstanceMetadata?

    static func path(_ name: String) -> String {
        name.lowercased().split(separator: ".").reversed().joined(separator: "/")
    }

    /// CoreDNS makes the target of an SRV record from the key, so an ID must be one label. A hash keeps apart the IDs that had to
    /// change for that.
    static func label(_ id: String) -> String {
        let plain = id.lowercased().utf8.map { (0x30...0x39).contains($0) || (0x61...0x7A).contains($0) ? $0 : 0x2D }
        if plain.elementsEqual(id.utf8), (1...63).contains(plain.count) { return id }
        let hash = id.utf8.reduce(2_166_136_261 as UInt32) { ($0 ^ UInt32($1)) &* 16_777_619 }
        let start = plain.drop { $0 == 0x2D }.prefix(54)
        return String(decoding: start, as: UTF8.self) + (start.isEmpty ? "" : "-") + String(hash, radix: 16)
    }

    init(_ instance: ServiceInstance) throws {
        guard let parts = instance.hostAndPort else {
            throw ConfigurationError("the address \"\(instance.address)\" does not have the form host:port")
        }
        if instance.isHealthy { host = parts.host } else { unhealthyHost = parts.host }
        port = parts.port
        var details = instance.metadata
        priority = details.removeValue(forKey: "priority").flatMap { UInt16($0) }
        ttl = details.removeValue(forKey: "ttl").flatMap { UInt32($0) } ?? Self.usualTTL
        weight = instance.weight >= 1 ? Int(min(instance.weight.rounded(), 65_535)) : 1
        id = instance.id
        service = instance.service
        version = instance.version.isEmpty ? nil : instance.version
        load = instance.load == 0 ? nil : instance.load
        tags = InstanceTags(instance.tags)
        metadata = details.isEmpty ? nil : InstanceMetadata(details)
    }

    private struct Name: CodingKey {
        let stringValue: String
        var intValue: Int? { nil }

        init(stringValue: String) { self.stringValue = stringValue }
        init?(intValue: Int) { nil }
    }

    /// Go matches the names of fields in any letter case, and records are written both ways.
    init(from decoder: any Decoder) throws {
        let fields = try decoder.container(keyedBy: Name.self)
        for name in fields.allKeys.sorted(by: { $0.stringValue < $1.stringValue }) {
            switch name.stringValue.lowercased() {
            case "host": host = try fields.decodeIfPresent(String.self, forKey: name)
            case "port": port = try fields.decodeIfPresent(UInt16.self, forKey: name)
            case "priority": priority = try fields.decodeIfPresent(UInt16.self, forKey: name)
            case "weight": weight = try fields.decodeIfPresent(Int.self, forKey: name)
            case "ttl": ttl = try fields.decodeIfPresent(UInt32.self, forKey: name)
            case "unhealthyhost": unhealthyHost = try? fields.decode(String.self, forKey: name)
            case "id": id = try? fields.decode(String.self, forKey: name)
            case "service": service = try? fields.decode(String.self, forKey: name)
            case "version": version = try? fields.decode(String.self, forKey: name)
            case "load": load = try? fields.decode(Double.self, forKey: name)
            case "tags": tags = try? fields.decode(InstanceTags.self, forKey: name)
            case "metadata": metadata = try? fields.decode(InstanceMetadata.self, forKey: name)
            default: break
            }
        }
        guard (host ?? unhealthyHost ?? "") != "" else {
            throw DecodingError.dataCorrupted(.init(codingPath: [], debugDescription: "the record has no host"))
        }
    }

    /// - Parameter path: what follows the service's name in the key.
    func instance(of name: String, at path: String) -> ServiceInstance {
        let place = host ?? unhealthyHost ?? ""
        let address = port.map { place.contains(":") ? "[\(place)]:\($0)" : "\(place):\($0)" } ?? place
        var details = metadata?.texts ?? [:]
        if let priority, priority != 0, priority != Self.usualPriority { details["priority"] = "\(priority)" }
        if let ttl, ttl != 0, ttl != Self.usualTTL { details["ttl"] = "\(ttl)" }
        // The key has the name in lower case, and does not say where one with dots ends.
        let written = service.flatMap { "\(Self.path(name))/\(path)".hasPrefix(Self.path($0) + "/") ? $0 : nil }
        var instance = ServiceInstance(
            written ?? name, id: id ?? (path.isEmpty ? nil : path), address: address, version: version ?? "",
            metadata: details, weight: Double(weight.flatMap { $0 > 0 ? $0 : nil } ?? Self.usualWeight),
            load: load ?? 0, isHealthy: host != nil)
        instance.tags = tags?.words ?? []
        return instance
    }
}
