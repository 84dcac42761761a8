import EtcdClient
import Foundation
import Testing

@Suite(.needsCluster) struct AdministrationScenarios {
    let etcd: Etcd
    let endpoint: Etcd.Endpoint

    init() throws {
        etcd = try Scenario.client()
        endpoint = try Etcd.Endpoint.list(try #require(Scenario.endpoints))[0]
    }

    @Test func membersSayHowTheyAre() async throws {
        try await etcd.put("key", "value")
        let members = try await etcd.cluster.members()
        let status = try await etcd.maintenance.status(of: endpoint)
        #expect(members.contains { $0.id == status.leader })
        #expect(status.databaseSize >= status.databaseSizeInUse && status.databaseSizeInUse > 0)
        #expect(!status.version.isEmpty && status.errors.isEmpty)
        #expect(try await etcd.maintenance.alarms().isEmpty)
        let hash = try await etcd.maintenance.hash(of: endpoint)
        #expect(hash.hash != 0 && hash.revision > 0)
        try await etcd.maintenance.defragment(endpoint)
        try await etcd.synchronizeEndpoints()
        #expect(try await etcd.get("key")?.value == "value")
    }

    @Test func aDowngradeCanBeConsidered() async throws {
        let version = try await etcd.maintenance.status(of: endpoint).version.split(separator: ".").compactMap {
            Int($0)
        }
        // etcd 3.4 does not know the call.
        guard version[1] > 4 else { return }
        try await etcd.maintenance.downgrade(.validate, to: "3.\(version[1] - 1).0")
        await #expect(throws: EtcdError.self) { try await etcd.maintenance.downgrade(.validate, to: "3.1.0") }
    }

    @Test func aSnapshotIsAWholeFile() async throws {
        // A snapshot has what its member has applied, and another member may lag.
        var configuration = try Scenario.configuration()
        configuration.endpoints = [endpoint]
        let etcd = try Etcd(configuration)
        try await etcd.put("scenarios/snapshot", String(repeating: "x", count: 100_000))
        let path = FileManager.default.temporaryDirectory.appendingPathComponent("\(UUID().uuidString).db").path
        defer { try? FileManager.default.removeItem(atPath: path) }
        var remaining: [Int] = []
        let size = try await etcd.maintenance.saveSnapshot(to: path) { remaining.append($1) }.size
        let contents = try Data(contentsOf: URL(fileURLWithPath: path))
        #expect(contents.count == size)
        #expect(size > 100_000 && remaining.last == 0)
        await #expect(throws: Etcd.SnapshotError.self) { try await etcd.maintenance.saveSnapshot(to: "/nowhere/file") }
    }

    @Test func rolesAndUsersAreManaged() async throws {
        let authentication = etcd.authentication
        let name = "user-\(UInt32.random(in: 0 ... .max))"
        try await authentication.addRole(name)
        try await authentication.grant(Etcd.Permission(.readAndWrite, to: .prefix("a/")), toRole: name)
        try await authentication.grant(Etcd.Permission(.read, to: .key("b")), toRole: name)
        #expect(
            try await authentication.permissions(ofRole: name) == [
                Etcd.Permission(.readAndWrite, to: .prefix("a/")), Etcd.Permission(.read, to: .key("b")),
            ])
        try await authentication.revokePermission(to: .key("b"), fromRole: name)
        try await authentication.addUser(name, password: "secret")
        await #expect(throws: EtcdError.userExists) { try await authentication.addUser(name, password: "secret") }
        try await authentication.grant(role: name, toUser: name)
        #expect(try await authentication.roles(ofUser: name) == [name])
        try await authentication.changePassword(of: name, to: "other")
        try await authentication.revoke(role: name, fromUser: name)
        #expect(try await authentication.users().contains(name))
        #expect(try await authentication.roles().contains(name))
        try await authentication.deleteUser(name)
        try await authentication.deleteRole(name)
    }
}
