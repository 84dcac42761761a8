extension Etcd {
    /// How instances are stored in keys, for compatibility with other frameworks.
    public struct RegistryLayout: Sendable {
        /// What all keys begin with.
        package let root: String
        /// The keys of a service's instances.
        package let keys: @Sendable (_ service: String) -> KeyRange
        let key: @Sendable (ServiceInstance) -> String
        let encode: @Sendable (ServiceInstance) throws -> Bytes
        /// The instances that a pair encodes; empty if it is something else.
        let decode: @Sendable (_ service: String, KeyValue) -> [ServiceInstance]
        /// Whether a key below the root is a domain name in reverse.
        package var hasNamesAsKeys = false
        /// Whether it is another layout's ``unhealthy``.
        package var isOfUnhealthy = false

        /// Where registrars keep this layout's failing and draining instances. It is outside the layout, whose other readers take every
        /// key for an instance that serves.
        package var unhealthy: RegistryLayout {
            let plain = Self.standard(prefix: "unhealthy:" + root)
            return RegistryLayout(
                root: plain.root, keys: plain.keys, key: plain.key,
                encode: { instance in
                    var stored = StandardInstance(instance)
                    (stored.healthy, stored.output) = (false, CheckOutput(instance.checkOutput))
                    return try Bytes(json: stored)
                },
                decode: { service, pair in
                    guard let found = try? pair.value.decoded(as: StandardInstance.self) else { return [] }
                    var instance = found.instance(of: service)
                    (instance.isHealthy, instance.checkOutput) = (false, found.output?.text ?? "")
                    return [instance]
                }, isOfUnhealthy: true)
        }

        /// Everything about an instance as JSON, in `/services/NAME/ID`.
        public static let standard = standard(prefix: "/services/")

        /// Like ``standard``, under another prefix.
        public static func standard(prefix: String) -> RegistryLayout {
            RegistryLayout(
                root: prefix, keys: { .prefix("\(prefix)\($0)/") }, key: { "\(prefix)\($0.service)/\($0.id)" },
                encode: { try Bytes(json: StandardInstance($0)) },
                decode: { service, pair in
                    guard let found = try? pair.value.decoded(as: StandardInstance.self) else { return [] }
                    return [found.instance(of: service)]
                })
        }

        /// The layout of go-micro's registry for etcd.
        public static func goMicro(prefix: String = "/micro/registry/") -> RegistryLayout {
            // Slashes would begin another level.
            @Sendable func flat(_ name: String) -> String { String(name.map { $0 == "/" ? "-" : $0 }) }
            return RegistryLayout(
                root: prefix, keys: { .prefix("\(prefix)\(flat($0))/") },
                key: { "\(prefix)\(flat($0.service))/\(flat($0.id))" },
                encode: { try Bytes(json: GoMicroService($0)) },
                decode: { _, pair in (try? pair.value.decoded(as: GoMicroService.self))?.instances ?? [] })
        }

        /// The layout of go-kit's registrar for etcd, as its examples use it: the address is the value of `NAME/ADDRESS`.
        public static let goKit = goKit(under: "")

        static func goKit(under prefix: String) -> RegistryLayout {
            RegistryLayout(
                root: prefix, keys: { .prefix("\(prefix)\($0)/") }, key: { "\(prefix)\($0.service)/\($0.address)" },
                encode: { Bytes($0.address) },
                decode: { service, pair in [ServiceInstance(service, address: pair.value.string)] })
        }

        /// The layout of the package `naming` of etcd's own client, from which gRPC for Go resolves names. Metadata that is not text
        /// is given as JSON, and under the name `value` if it is not an object.
        public static let grpc = grpc(under: "")

        static func grpc(under prefix: String) -> RegistryLayout {
            RegistryLayout(
                root: prefix, keys: { .prefix("\(prefix)\($0)/") }, key: { "\(prefix)\($0.service)/\($0.id)" },
                encode: { try Bytes(json: GRPCEndpoint($0)) },
                decode: { service, pair in
                    guard let endpoint = try? pair.value.decoded(as: GRPCEndpoint.self) else { return [] }
                    var details = endpoint.Metadata?.texts ?? [:]
                    let tags = InstanceTags.take(from: &details)
                    return [ServiceInstance(service, address: endpoint.Addr, tags: tags, metadata: details)]
                })
        }
    }
}

/// An instance's tags. What other programs write under that name may be any JSON, and their instances must still be found.
struct InstanceTags: Codable {
    /// Where a layout has no field for tags, they are a JSON list under this name in the metadata.
    private static let metadataName = "serviceTags"

    var words: [String]

    init?(_ words: [String]) {
        guard !words.isEmpty else { return nil }
        self.words = words
    }

    init(from decoder: any Decoder) { words = (try? [String](from: decoder)) ?? [] }

    func encode(to encoder: any Encoder) throws { try words.encode(to: encoder) }

    static func metadata(of instance: ServiceInstance) -> [String: String] {
        var details = instance.metadata
        if !instance.tags.isEmpty { details[metadataName] = (try? Bytes(json: instance.tags))?.string }
        return details
    }

    static func take(from details: inout [String: String]) -> [String] {
        guard let text = details[metadataName], let words = try? Bytes(text).decoded(as: [String].self)
        else { return [] }
        details[metadataName] = nil
        return words
    }
}

/// A text of limited length. As with tags, other JSON under its name must not hide an instance.
private struct CheckOutput: Codable {
    let text: String

    init(_ text: String) {
        self.text = String(decoding: text.utf8.prefix(ServiceInstance.maximumOutput), as: UTF8.self)
    }

    init(from decoder: any Decoder) { self.init((try? String(from: decoder)) ?? "") }

    func encode(to encoder: any Encoder) throws { try text.encode(to: encoder) }
}

private struct StandardInstance: Codable {
    var id: String?
    var address: String
    var version: String?
    var metadata: InstanceMetadata?
    var weight: Double?
    var load: Double?
    var healthy: Bool?
    var tags: InstanceTags?
    var output: CheckOutput?

    init(_ instance: ServiceInstance) {
        id = instance.id
        address = instance.address
        version = instance.version
        metadata = InstanceMetadata(instance.metadata)
        weight = instance.weight
        load = instance.load
        healthy = instance.isHealthy
        tags = InstanceTags(instance.tags)
    }

    func instance(of service: String) -> ServiceInstance {
        var instance = ServiceInstance(
            service, id: id, address: address, version: version ?? "", metadata: metadata?.texts ?? [:],
            weight: weight ?? 1,
            load: load ?? 0, isHealthy: healthy ?? true)
        instance.tags = tags?.words ?? []
        return instance
    }
}

/// A service with one of its nodes, as go-micro writes it.
private struct GoMicroService: Codable {
    struct Node: Codable {
        var id: String?
        var address: String
        var metadata: InstanceMetadata?
    }

    /// Properties that go-micro has no field for go into the node's metadata.
    static let (weight, load, health) = ("weight", "load", "healthy")

    var name: String
    var version: String
    var metadata: InstanceMetadata?
    /// Descriptions of methods, which programs of other languages do not have.
    var endpoints: [String]?
    var nodes: [Node]

    private enum CodingKeys: String, CodingKey {
        case name, version, metadata, endpoints, nodes
    }

    init(_ instance: ServiceInstance) {
        name = instance.service
        version = instance.version
        metadata = nil
        endpoints = []
        var details = InstanceTags.metadata(of: instance)
        if instance.weight != 1 { details[Self.weight] = "\(instance.weight)" }
        if instance.load != 0 { details[Self.load] = "\(instance.load)" }
        if !instance.isHealthy { details[Self.health] = "false" }
        nodes = [Node(id: instance.id, address: instance.address, metadata: InstanceMetadata(details))]
    }

    init(from decoder: any Decoder) throws {
        let container = try decoder.container(keyedBy: CodingKeys.self)
        name = try container.decode(String.self, forKey: .name)
        version = try container.decodeIfPresent(String.self, forKey: .version) ?? ""
        metadata = try container.decodeIfPresent(InstanceMetadata.self, forKey: .metadata)
        endpoints = nil
        nodes = try container.decodeIfPresent([Node].self, forKey: .nodes) ?? []
    }

    private static func number(_ text: String) -> Double? { Double(text).flatMap { $0.isFinite ? $0 : nil } }

    var instances: [ServiceInstance] {
        nodes.map { node in
            var details = node.metadata?.texts ?? [:]
            let weight = details.removeValue(forKey: Self.weight).flatMap(Self.number) ?? 1
            let load = details.removeValue(forKey: Self.load).flatMap(Self.number) ?? 0
            let isHealthy = details.removeValue(forKey: Self.health) != "false"
            let tags = InstanceTags.take(from: &details)
            var instance = ServiceInstance(
                name, id: node.id, address: node.address, version: version, metadata: details, weight: weight,
                load: load,
                isHealthy: isHealthy)
            instance.tags = tags
            return instance
        }
    }
}

/// An address as the package `naming` writes it. The names of the fields are those in the JSON.
private struct GRPCEndpoint: Codable {
    var Op: Int? = 0
    var Addr: String
    var Metadata: InstanceMetadata?

    init(_ instance: ServiceInstance) {
        Addr = instance.address
        let details = InstanceTags.metadata(of: instance)
        Metadata = details.isEmpty ? nil : InstanceMetadata(details)
    }
}
