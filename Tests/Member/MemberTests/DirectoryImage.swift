import EtcdDisk
import EtcdMembership
import EtcdStoreV2
import TestSupport
import Testing

@testable import EtcdConsensus
@testable import EtcdMemberCore

/// The files of a stopped member, to be changed and put on new disks.
struct DirectoryImage {
    static let (log, snapshots) = ("data/member/wal", "data/member/snap")

    private let name: String
    private let cluster: String
    var files: [String: [UInt8]] = [:]

    /// What the disk of `member` holds now.
    init(of member: SimulatedMember) throws {
        name = member.configuration.name
        cluster = "\(name)=\(member.configuration.initialAdvertisePeerURLs[0])"
        for folder in [Self.log, Self.snapshots] {
            for name in try member.disk.list(folder) where !name.hasSuffix(".tmp") {
                let file = try member.disk.open("\(folder)/\(name)", .read)
                files["\(folder)/\(name)"] = try file.read(at: 0, count: file.size())
                file.close()
            }
        }
    }

    /// The paths that end with `suffix`, in order.
    func paths(_ suffix: String) -> [String] { files.keys.filter { $0.hasSuffix(suffix) }.sorted() }

    mutating func remove(_ suffix: String) {
        for path in paths(suffix) { files[path] = nil }
    }

    mutating func takeLog(of other: DirectoryImage) {
        remove(".wal")
        for path in other.paths(".wal") { files[path] = other.files[path] }
    }

    /// A disk that has the files durably.
    func disk() throws -> MemoryDisk {
        let disk = MemoryDisk()
        for folder in [Self.log, Self.snapshots] { try disk.createDirectory(folder) }
        for (path, bytes) in files.sorted(by: { $0.key < $1.key }) {
            let file = try disk.open(path, .create)
            try file.write(bytes, at: 0)
            try file.synchronize()
            file.close()
        }
        for folder in [".", "data", "data/member", Self.log, Self.snapshots] { try disk.synchronizeDirectory(folder) }
        return disk
    }

    /// The member, started from `disk` or from a new one with the files.
    func start(on disk: MemoryDisk? = nil, _ arguments: [String] = []) throws -> SimulatedMember {
        try SimulatedMember(name: name, cluster: cluster, disk: try disk ?? self.disk(), arguments: arguments)
    }

    /// Loses the power at each operation of a start in turn, and gives `check` the member that is started afterwards.
    func startLosingPower(_ arguments: [String] = [], check: (SimulatedMember) throws -> Void) throws {
        for operation in 1... {
            let disk = try disk()
            disk.faults.powerLoss = operation
            let first = try? start(on: disk, arguments)
            let wasReached = disk.hasLostPower
            var random = SplitMix64(seed: UInt64(operation))
            withExtendedLifetime(first) { disk.crash(random: &random) }
            try check(try start(on: disk, arguments))
            if !wasReached { return }
        }
    }
}

extension Trio {
    /// A cluster of `members`, however many they are.
    init(of members: [SimulatedMember]) {
        self.members = members
    }

    /// Adds a learner with an empty disk, and lets it catch up.
    mutating func addLearner() throws -> SimulatedMember {
        let leader = try elect()
        let url = "http://127.0.0.1:9"
        // The time is part of the id, which must not be that of a learner that was removed.
        let time = Int64(leader.consensus.committedIndex)
        _ = try leader.consensus.addMember(peerURLs: [url], isLearner: true, unixSeconds: time, now: leader.now)
        try settle()
        let cluster = leader.core.applier.cluster
        let own = try #require(cluster.sortedMembers.first { $0.peerURLs == [url] })
        let learner = try SimulatedMember(
            name: "new", cluster: "new=\(url)", arguments: ["--initial-cluster-state", "existing"],
            joining: (RunningCluster(id: cluster.id, members: cluster.sortedMembers), own))
        members.append(learner)
        for _ in 0..<5 { try tick() }
        return learner
    }

    /// The leader removes all other members.
    mutating func shrinkToLeader() throws {
        let leader = try elect()
        for other in members where other !== leader {
            _ = try leader.consensus.removeMember(other.core.settings.memberID, now: leader.now)
            try settle()
            members.removeAll { $0 === other }
        }
    }
}

extension SimulatedMember {
    /// Proposes a key of the version-2 store.
    func putV2(_ path: String, _ value: String) {
        var request = StoreV2Request(.put, path: Array(path.utf8))
        request.id = core.nextRequestID()
        request.value = Array(value.utf8)
        consensus.propose([(request.id, request.encoded)], now: now)
    }
}
