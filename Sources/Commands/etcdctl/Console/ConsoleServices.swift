import EtcdClient

/// The registry's services. What is not healthy comes first, so that it is the last to be left out.
extension ConsoleCalls {
    /// The page draws all of them again every few seconds.
    private static let maximumServices = 50
    private static let maximumInstances = 100

    struct ServicesRequest: Decodable { var search: PageBytes }

    struct PageInstance: Encodable {
        var id: String
        var address: String
        var tags: [String]
        var isHealthy: Bool
        var output: String
    }

    struct PageService: Encodable {
        let name: String
        let healthy: Int
        let total: Int
        let instances: [PageInstance]

        init(name: String, _ all: [Etcd.ServiceInstance]) {
            (self.name, healthy, total) = (name, all.count(where: \.isHealthy), all.count)
            instances = (all.filter { !$0.isHealthy } + all.filter(\.isHealthy)).prefix(maximumInstances).map {
                PageInstance(
                    id: $0.id, address: $0.address, tags: $0.tags, isHealthy: $0.isHealthy, output: $0.checkOutput)
            }
        }
    }

    struct ServicePage: Encodable {
        var total: Int
        var services: [PageService]
        /// The prefix of the failing instances, if the user may not read it.
        var unreadable: String?
    }

    func services(_ request: ServicesRequest) async throws -> ServicePage {
        let pattern = SearchPattern(request.search.array)
        let registry = etcd.registry(layout)
        var sources: [InstanceSource] = []
        for layout in [layout, layout.unhealthy] {
            do {
                let parts = try await inspector.readable(layout.allKeys())
                sources += parts.map { InstanceSource(layout: layout, keys: $0, service: nil) }
            } catch EtcdClient.EtcdError.permissionDenied where layout.isOfUnhealthy {}
        }
        let found = try await registry.instances(from: sources, leftOut: { _ in }).filter {
            pattern.occurs(in: Array($0.service.utf8))
        }
        let groups = Dictionary(grouping: found) { Etcd.ServiceInstance.folded($0.service) }
        let all = groups.sorted { $0.key < $1.key }.map { PageService(name: $0.value[0].service, $0.value) }
        let ordered = all.filter { $0.healthy < $0.total } + all.filter { $0.healthy == $0.total }
        return ServicePage(
            total: all.count, services: Array(ordered.prefix(Self.maximumServices)),
            unreadable: sources.contains(where: \.layout.isOfUnhealthy) ? nil : layout.unhealthy.root)
    }
}
