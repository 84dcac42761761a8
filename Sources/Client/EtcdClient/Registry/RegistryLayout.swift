extension Etcd {
    /// How instances are stored in keys, for compatibility with other frameworks.
    public struct RegistryLayout: Sendable {
        /// The keys of a service's instances.
        let keys: @Sendable (_ service: String) -> KeyRange
        let key: @Sendable (ServiceInstance) -> String
        let encode: @Sendable (ServiceInstance) throws -> Bytes
        /// The instances that a pair encodes; empty if it is something else.
        let decode: @Sendable (_ service: String, KeyValue) -> [ServiceInstance]

        /// Everything about an instance as JSON, in `/services/NAME/ID`.
        public static let standard = standard(prefix: "/services/")

        /// Like ``standard``, under another prefix.
        public static func standard(prefix: String) -> RegistryLayout {
            RegistryLayout(
                keys: { .prefix("\(prefix)\($0)/") }, key: { "\(prefix)\($0.service)/\($0.id)" },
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
                keys: { .prefix("\(prefix)\(flat($0))/") }, key: { "\(prefix)\(flat($0.service))/\(flat($0.id))" },
                encode: { try Bytes(json: GoMicroService($0)) },
                decode: { _, pair in (try? pair.value.decoded(as: GoMicroService.self))?.instances ?? [] })
        }

        /// The layout of go-kit's registrar for etcd, as its examples use it: the address is the value of `NAME/ADDRESS`.
        public static let goKit = RegistryLayout(
            keys: { .prefix($0 + "/") }, key: { "\($0.service)/\($0.address)" }, encode: { Bytes($0.address) },
            decode: { service, pair in [ServiceInstance(service, address: pair.value.string)] })

        /// The layout of the package `naming` of etcd's own client, from which gRPC for Go resolves names. Metadata that is not text
        /// is given as JSON, and under the name `value` if it is not an object.
        public static let grpc = RegistryLayout(
            keys: { .prefix($0 + "/") }, key: { "\($0.service)/\($0.id)" },
            encode: { try Bytes(json: GRPCEndpoint($0)) },
            decode: { service, pair in
                guard let endpoint = try? pair.value.decoded(as: GRPCEndpoint.self) else { return [] }
                return [ServiceInstance(service, address: endpoint.Addr, metadata: endpoint.Metadata?.texts ?? [:])]
            })
    }
}

private struct StandardInstance: Codable {
    var id: String?
    var address: String
    var version: String?
    var metadata: InstanceMetadata?
    var weight: Double?
    var load: Double?
    var healthy: Bool?

    init(_ instance: ServiceInstance) {
        id = instance.id
        address = instance.address
        version = instance.version
        metadata = InstanceMetadata(instance.metadata)
        weight = instance.weight
        load = instance.load
        healthy = instance.isHealthy
    }

    func instance(of service: String) -> ServiceInstance {
        ServiceInstance(
            service, id: id, address: address, version: version ?? "", metadata: metadata?.texts ?? [:],
            weight: weight ?? 1,
            load: load ?? 0, isHealthy: healthy ?? true)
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
        var details = instance.metadata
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
            return ServiceInstance(
                name, id: node.id, address: node.address, version: version, metadata: details, weight: weight,
                load: load,
                isHealthy: isHealthy)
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
        Metadata = instance.metadata.isEmpty ? nil : InstanceMetadata(instance.metadata)
    }
}
