import EtcdClient
import EtcdServer
import EtcdTesting
import Foundation
import Testing

extension EmbeddingTests {
    /// Three members that have a key and are stopped.
    private func withStoppedCluster(_ body: ([EtcdMember.Configuration]) async throws -> Void) async throws {
        let finder = try await TestCluster.start(members: 3)
        await finder.stop()
        let peers = finder.endpoints.enumerated().map { ("member\($0)", [$1]) }
        let configurations = peers.map { name, urls in
            var configuration = Self.configuration()
            (configuration.name, configuration.peerURLs) = (name, urls)
            configuration.cluster = Dictionary(uniqueKeysWithValues: peers)
            return configuration
        }
        defer { for one in configurations { try? FileManager.default.removeItem(atPath: one.dataDirectory) } }
        try await running(configurations) { members in
            while (try? await members[0].client.put("greeting", "hello")) == nil {
                try #require(!Task.isCancelled, "the cluster does not form")
            }
            for member in members { try await waitUntilServing(member) }
        }
        try await body(configurations)
    }

    private func running(
        _ configurations: [EtcdMember.Configuration], _ body: ([EtcdMember]) async throws -> Void
    ) async throws {
        let members = try configurations.map { try EtcdMember($0) }
        let runs = members.map { member in Task { try await member.run() } }
        defer { for run in runs { run.cancel() } }
        try await body(members)
        for run in runs {
            run.cancel()
            try await run.value
        }
    }

    private func database(of configuration: EtcdMember.Configuration) throws -> FileHandle {
        try #require(FileHandle(forUpdatingAtPath: "\(configuration.dataDirectory)/member/snap/db"))
    }

    private func damage(_ file: FileHandle) throws {
        let size = try file.seekToEnd()
        try file.seek(toOffset: 0)
        try file.write(contentsOf: Data(repeating: 7, count: Int(size)))
    }

    private func waitUntilExists(
        _ name: String, of configuration: EtcdMember.Configuration, meanwhile: () throws -> Void = {}
    ) async throws {
        while !FileManager.default.fileExists(atPath: "\(configuration.dataDirectory)/member/\(name)") {
            try #require(!Task.isCancelled, "there is no \(name)")
            try meanwhile()
            try? await Task.sleep(for: .milliseconds(10))
        }
    }

    /// On a busy machine a start or a repair outlasts the timeout of one call.
    private func waitUntilServing(_ member: EtcdMember) async throws {
        while (try? await member.client.get("greeting")) == nil {
            try #require(!Task.isCancelled, "the member does not serve its key")
        }
    }

    @Test(.timeLimit(.minutes(1))) func aDamagedMemberIsRepairedAndItsClientGoesOn() async throws {
        try await withStoppedCluster { configurations in
            try damage(database(of: configurations[0]))
            var configurations = configurations
            configurations[0].flags["scrub-interval"] = "200ms"
            try await running(configurations) { members in
                let etcd = members[0].client
                try await waitUntilServing(members[0])
                let pair = try await etcd.get("greeting")
                #expect(pair?.value == "hello")
                let changes = try await etcd.watch("later")
                // All of this store is in one page, so a commit that is under way undoes the damage.
                let file = try database(of: configurations[0])
                try await waitUntilExists("snap/db.damaged.2", of: configurations[0]) { try damage(file) }
                try await waitUntilServing(members[0])
                try await etcd.put("later", "still here")
                let change = try await changes.first { _ in true }
                #expect(change?.value == "still here")
            }
        }
    }

    @Test(.timeLimit(.minutes(1)), arguments: [true, false])
    func aMemberThatWaitsForItsClusterCanBeCancelled(isDamaged: Bool) async throws {
        try await withStoppedCluster { configurations in
            let alone = configurations[0]
            if isDamaged { try damage(database(of: alone)) }
            // A start makes this file anew, and a repair leaves its mark.
            try FileManager.default.removeItem(atPath: "\(alone.dataDirectory)/member/checksums")
            try await running([alone]) { _ in try await waitUntilExists(isDamaged ? "repair" : "checksums", of: alone) }
            try await running(configurations) { members in
                try await waitUntilServing(members[0])
                let pair = try await members[0].client.get("greeting")
                #expect(pair?.value == "hello")
            }
        }
    }
}
