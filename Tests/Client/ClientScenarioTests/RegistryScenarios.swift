import EtcdClient
import Testing

@Suite(.needsCluster) struct RegistryScenarios {
    let etcd: Etcd

    init() throws { etcd = try Scenario.client() }

    @Test(arguments: ["standard", "go-micro", "go-kit", "grpc"])
    func instancesAreFoundWhileTheyLive(_ name: String) async throws {
        let layouts: [String: Etcd.RegistryLayout] = [
            "standard": .standard, "go-micro": .goMicro(), "go-kit": .goKit, "grpc": .grpc,
        ]
        let registry = etcd.registry(try #require(layouts[name]))
        let directory = try await registry.directory(of: "users")
        #expect(directory.choose() == nil)
        try await registry.withRegistration(Etcd.ServiceInstance("users", address: "10.0.0.1:80")) { _ in
            let second = try await registry.register(Etcd.ServiceInstance("users", address: "10.0.0.2:80"))
            for try await instances in directory.updates where instances.count == 2 { break }
            #expect(Set((0..<4).compactMap { _ in directory.choose()?.address }) == ["10.0.0.1:80", "10.0.0.2:80"])
            #expect(try await registry.instances(of: "users") == directory.instances)
            try await second.end()
            for try await instances in directory.updates where instances.count == 1 { break }
        }
        for try await instances in directory.updates where instances.isEmpty { break }
    }

    @Test func loadWeightAndHealthDecide() async throws {
        let registry = etcd.registry()
        let busy = try await registry.register(Etcd.ServiceInstance("users", address: "busy", weight: 0, load: 9))
        let idle = try await registry.register(Etcd.ServiceInstance("users", address: "idle", load: 1))
        let directory = try await registry.directory(of: "users")
        #expect(directory.choose(.leastLoaded)?.address == "idle")
        #expect(directory.choose(.weighted)?.address == "idle")
        try await idle.update { $0.isHealthy = false }
        for try await instances in directory.updates where instances.contains(where: { !$0.isHealthy }) { break }
        #expect(directory.choose()?.address == "busy" && directory.choose(.weighted)?.address == "busy")
        try await busy.end()
        try await idle.end()
    }

    @Test func whatGoMicroWritesIsRead() async throws {
        try await etcd.put(
            "/micro/registry/hello.srv.say/server-1",
            #"{"name":"hello.srv.say","version":"latest","metadata":null,"endpoints":[{"name":"Say.Hello","request":null}],"#
                + #""nodes":[{"id":"server-1","address":"10.0.0.3:4711","metadata":{"protocol":"grpc"}}]}"#)
        let found = try await etcd.registry(.goMicro()).instances(of: "hello.srv.say")
        #expect(
            found == [
                Etcd.ServiceInstance(
                    "hello.srv.say", id: "server-1", address: "10.0.0.3:4711", version: "latest",
                    metadata: ["protocol": "grpc"])
            ])
    }

    @Test func anyMetadataIsRead() async throws {
        let deep = String(repeating: "[", count: 100) + String(repeating: "]", count: 100)
        for (number, metadata) in ["null", #"{"weight":10,"tags":["a"],"on":true}"#, #""zone-b""#, deep].enumerated() {
            try await etcd.put("users/\(number)", #"{"Addr":"a:\#(number)","Metadata":\#(metadata)}"#)
        }
        let found = try await etcd.registry(.grpc).instances(of: "users")
        #expect(found.map(\.address) == ["a:0", "a:1", "a:2", "a:3"])
        #expect(
            found.prefix(3).map(\.metadata) == [
                [:], ["weight": "10", "tags": #"["a"]"#, "on": "true"], ["value": "zone-b"],
            ])
    }

    @Test(arguments: ["inf", "-inf", "nan", "1.7e308", "-1", "5e-324", "heavy"])
    func anyWeightAndLoadLeaveAChoice(_ number: String) async throws {
        for id in ["1", "2"] {
            try await etcd.put(
                "/micro/registry/users/\(id)",
                #"{"name":"users","nodes":[{"address":"\#(id)","metadata":{"weight":"\#(number)","load":"\#(number)"}}]}"#
            )
        }
        let directory = try await etcd.registry(.goMicro()).directory(of: "users")
        #expect(directory.choose(.weighted) != nil && directory.choose(.leastLoaded) != nil)
    }
}
