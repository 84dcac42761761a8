import EtcdApplier
import EtcdBackend
import EtcdDataDirectory
import EtcdMembership
import EtcdRaftMessages
import TestSupport
import Testing

@testable import EtcdConsensus
@testable import EtcdMemberCore

/// etcd 3.8 writes no snapshot files, and its snapshots have no version-2 store.
@Suite struct WithoutSnapshotFileTests {
    /// The only voter of a cluster with a learner and a removed member. It was killed with members changed since its second snapshot, and
    /// with writes that its database lacks.
    private func killed(version: ClusterVersion = .server) throws -> (DirectoryImage, Cluster, [String: String]) {
        var trio = try Trio(seed: 1, arguments: ["--strict-reconfig-check=false"])
        let member = try trio.elect()
        member.decideClusterVersion([version, version, version], now: member.now)
        member.putV2("/1/old", "1")
        for round in 0..<4 {
            for number in 0..<8 {
                member.put("k\(number)", String(repeating: "\(round)", count: 100))
                try trio.settle()
            }
            if round == 2 {
                try trio.shrinkToLeader()
                _ = try trio.addLearner()
            }
            if round < 3 { try member.commitNow(withSnapshot: round < 2) }
        }
        return (try DirectoryImage(of: member), member.core.applier.cluster, try member.contents())
    }

    /// Removes the segments that the second snapshot does not need.
    private func purge(_ image: inout DirectoryImage) throws {
        func index(_ path: String) -> Substring { path.split(separator: "-")[1].prefix(16) }
        let snapshot = index(try #require(image.paths(".snap").last))
        let old = image.paths(".wal").filter { index($0) <= snapshot }.dropLast()
        #expect(!old.isEmpty)
        for path in old { image.files[path] = nil }
    }

    @Test(
        arguments: [(isPurged: true, keepsOldFile: false), (true, true), (false, false), (false, true)]
            as [(Bool, Bool)])
    func aDirectoryWithoutThemOpens(isPurged: Bool, keepsOldFile: Bool) throws {
        var (image, cluster, contents) = try killed()
        if isPurged { try purge(&image) }
        let indexes = try image.paths(".snap").map { try #require(UInt64($0.dropLast(5).suffix(16), radix: 16)) }
        let logBeginning = isPurged ? indexes[indexes.count - 1] : keepsOldFile ? indexes[0] : 0
        for path in image.paths(".snap").dropFirst(keepsOldFile ? 1 : 0) { image.files[path] = nil }
        func check(_ member: SimulatedMember) throws {
            try member.elect()
            #expect(member.consensus.isLeader && member.core.applier.cluster == cluster)
            #expect(member.core.confState.learners.count == 1)
            #expect(try member.contents() == contents)
            // Otherwise it could repair nobody who has stopped within the entries that its start has passed over.
            #expect(member.core.history.record.lineage.lastUnseen <= logBeginning)
            if !isPurged { #expect(member.core.applier.keyTree.value(at: "/1/old") != nil) }
        }
        let member = try image.start()
        try check(member)
        try member.restart()
        #expect(member.opened.directory.notes == [])
        try check(member)
        if isPurged && !keepsOldFile { try image.startLosingPower(check: check) }
    }

    /// After a downgrade the log may still name the version 3.8, at which this server would stop.
    @Test func aLogThatPassesThroughALaterVersionIsNotReplayed() throws {
        let member = try SimulatedMember()
        try member.elect()
        for version in [ClusterVersion(3, 8), .server] {
            let id = member.core.nextRequestID()
            member.consensus.propose([(id, ClusterRequest.version(version).entry(id: id, as: .own))], now: member.now)
        }
        try member.settle()
        try member.commitNow(withSnapshot: true)
        var image = try DirectoryImage(of: member)
        image.remove(".snap")
        let next = try image.start()
        try next.elect()
        #expect(next.refusal == nil && next.consensus.isLeader && next.core.applier.cluster.version == .server)
    }

    @Test func aFileThatMayHaveHeldMoreIsMissed() throws {
        func expectRefusal(_ image: DirectoryImage, _ arguments: [String] = []) throws {
            let disk = try image.disk()
            for _ in 0..<2 {
                #expect { try image.start(on: disk, arguments) } throws: {
                    "\($0)".contains("has no valid file for the snapshot")
                }
                disk.endProcess()
            }
        }
        var image = try killed().0
        try purge(&image)
        for path in image.paths(".snap") { image.files[path]?[20] ^= 1 }
        try expectRefusal(image)
        image.remove(".snap")
        try expectRefusal(image, ["--enable-v2"])
        image = try killed(version: ClusterVersion(3, 5)).0
        try purge(&image)
        image.remove(".snap")
        try expectRefusal(image)
    }

    /// A cluster whose leader has a snapshot for the member `late` in its hands, which lacks the version-2 store.
    private func scene() throws -> (SnapshotTests.Scene, Message, BackendSnapshot) {
        var scene = try SnapshotTests.Scene()
        scene.leader.decideClusterVersion([.server, .server, .server], now: scene.leader.now)
        _ = scene.leader.consensus.updateMember(scene.lateID, peerURLs: ["http://127.0.0.1:7"], now: scene.leader.now)
        try scene.trio.settle()
        scene.trio.carriesSnapshots = false
        try scene.heal()
        let held = scene.leader.snapshots.popLast()
        var (message, database) = try #require(held)
        message.snapshot?.data = []
        scene.trio.carriesSnapshots = true
        return (scene, message, database)
    }

    /// The power goes at each operation in turn. `keepsFiles` is false for a member that was etcd 3.8 until then.
    @Test(arguments: [true, false])
    func aLeadersSnapshotWithoutMembersIsInstalled(keepsFiles: Bool) throws {
        for operation in 1... {
            var (scene, message, database) = try scene()
            let late = scene.late
            late.disk.faults.powerLoss = operation
            do {
                try late.receiveSnapshot(message, database)
                try late.settle()
            } catch {
                #expect(late.disk.hasLostPower, "operation \(operation): \(error)")
                if !late.disk.hasLostPower { return }
            }
            let isInstalled = !late.disk.hasLostPower
            if isInstalled {
                late.disk.faults.powerLoss = nil
                #expect(late.restorations == 1 && late.core.applier.cluster == scene.leader.core.applier.cluster)
                scene.leader.core.reportSnapshot(to: scene.lateID, succeeded: true)
                // The database moves on from the snapshot, with other members.
                _ = try scene.leader.consensus.addMember(
                    peerURLs: ["http://127.0.0.1:8"], isLearner: true, unixSeconds: 1, now: scene.leader.now)
                try scene.heal()
                try late.commitNow()
            }
            var random = SplitMix64(seed: UInt64(operation))
            late.crash(random: &random)
            for name in try late.disk.list(DirectoryImage.snapshots) where name.hasSuffix(".snap") && !keepsFiles {
                try late.disk.remove("\(DirectoryImage.snapshots)/\(name)")
            }
            try late.reopen()
            scene.leader.core.reportSnapshot(to: scene.lateID, succeeded: false)
            try scene.put("after", "1")
            try scene.heal(ticks: 12)
            try scene.check()
            if isInstalled { return }
        }
    }

    @Test func aSnapshotWhoseDatabaseHasOtherMembersIsRefused() throws {
        var (scene, message, database) = try scene()
        message.snapshot?.metadata.confState.learners = [99]
        try scene.late.receiveSnapshot(message, database)
        #expect { try scene.late.settle() } throws: { "\($0)".contains("the snapshot has the members") }
    }
}
