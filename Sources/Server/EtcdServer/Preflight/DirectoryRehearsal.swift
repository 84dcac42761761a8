import EtcdApplier
import EtcdConfiguration
import EtcdDataDirectory
import EtcdDisk
import EtcdMemberCore
import EtcdMembership
import EtcdRaft
import EtcdRaftMessages
import EtcdStoreV2

/// Opens a member as a start does, on an ``OverlayDisk``, and applies its log.
struct DirectoryRehearsal {
    /// A directory in use may change in ways that no image covers, as when its database is replaced. A fault shows every time.
    private static let attempts = 3

    private let bootstrap: Bootstrap
    private let paths: MemberPaths

    init(_ bootstrap: Bootstrap) {
        self.bootstrap = bootstrap
        paths = MemberPaths(bootstrap.configuration)
    }

    func run(isInUse: Bool) -> PreflightFacts.Directory {
        var failure = ""
        for _ in 0..<(isInUse ? Self.attempts : 1) {
            do {
                guard isInUse else { return .opened(try open(on: OverlayDisk(), hasKeys: true)) }
                guard let image = try DirectoryImage(paths) else { return .restless }
                return .opened(try open(on: image.disk, hasKeys: image.hasKeys))
            } catch {
                failure = "\(error)"
            }
        }
        return .refused(failure)
    }

    private func open(on disk: OverlayDisk, hasKeys: Bool) throws -> PreflightFacts.Store {
        var configuration = bootstrap.configuration
        // The first would copy the database, and the second hide the members that it is going to remove.
        (configuration.bootstrapDefragmentationMegabytes, configuration.forcesNewCluster) = (0, false)
        let surroundings = MemberSurroundings(
            disk: disk, randomNumber: { _ in 0 }, unixMilliseconds: Clock.unixMilliseconds, waitingForLock: { _ in },
            raftLog: nil)
        let opened = try OpenedMember.open(
            configuration, surroundings, joining: bootstrap.joined, comparison: bootstrap.comparison)
        let applier = opened.core.applier
        defer { applier.backend.close() }
        // A member writes new files here sooner or later.
        for directory in [paths.member, paths.snapshots, paths.wal] { try disk.checkName("create", "\(directory)/*") }
        if let obstacle = try replay(opened), hasKeys { throw obstacle }
        if let refusal = StartError(unlessServed: applier.cluster.version) { throw refusal }
        var cluster = applier.cluster
        if let joined = bootstrap.joined { cluster = Cluster(id: joined.cluster.id, members: joined.cluster.members) }
        return PreflightFacts.Store(
            memberID: opened.memberID, cluster: cluster, isNew: opened.isNew, hasKeys: hasKeys,
            alarms: applier.raisedAlarms, hasV2Auth: applier.keyTree.asksForUsers,
            hasV3Auth: applier.auth.state.isEnabled)
    }

    /// Applies all entries, and returns why a committed one cannot be. etcd writes the commit index only along with later entries, so
    /// the newest ones are nearly always committed too.
    private func replay(_ opened: OpenedMember) throws -> StartError? {
        let (applier, log) = (opened.core.applier, opened.consensus.log)
        guard log.firstIndex <= log.lastIndex else { return nil }
        applier.leavesOthersUnanswered = true
        for entry in try log.entries(log.firstIndex..<log.lastIndex + 1, maximumSize: .max) {
            if entry.type == .normal {
                _ = applier.apply(entry, now: 0)
            } else if entry.type == .configurationChange, entry.index > applier.membersKnownUpTo,
                let change = try? ConfigurationChange(decoding: entry.data),
                (try? applier.cluster.validate(change, maximumLearners: .max)) != nil
            {
                _ = applier.applyConfigurationChange(change, entry: entry)
            }
            guard let obstacle = applier.obstacle else { continue }
            guard entry.index <= opened.directory.hardState.commit else { break }
            return StartError("the entry at index \(entry.index) cannot be applied: \(obstacle)")
        }
        return nil
    }
}
