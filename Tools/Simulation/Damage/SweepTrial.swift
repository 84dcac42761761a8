import EtcdBackend
import EtcdBolt
import EtcdConsensus
import EtcdDataDirectory
import EtcdDisk
import EtcdMemberCore
import EtcdMembership
import EtcdRaftMessages

/// Something that must not happen, whatever the damage.
struct SweepViolation: Error, CustomStringConvertible {
    var description: String
}

/// The life of a lone member, in which everything that it says is checked: it refuses or is right, and harms no other.
final class SweepTrial {
    /// The member does not start, or has ended.
    struct Refused: Error {}

    /// The number of a member that joins: none that a simulated cluster has.
    private static let newcomer = 99

    let member: SweepMember
    let cluster: SweepCluster
    /// What the store may hold: several states while it is not known whether a write was kept.
    var possible: [ExpectedStore]
    /// Whether a file is damaged. Otherwise nothing may be refused.
    var isDamaged = false
    /// Whether the store's contents are known; see ``BlindSpot``.
    var isKnown = true
    /// Whether the damage looks like a later compaction that is not finished yet.
    var seemsCompacted = false
    /// Whether the checksums are from before the damage.
    var hasChecksums = true
    /// Whether the member has told of damage.
    private(set) var hasReported = false
    var random: SimulationRandom
    private let style: SweepMember.Style

    init(_ style: SweepMember.Style, possible: [ExpectedStore], at now: Int64, _ random: SimulationRandom) throws {
        member = try SweepMember(number: 0, style)
        cluster = SweepCluster(member, at: now)
        self.style = style
        self.possible = possible
        self.random = random
    }

    var expected: ExpectedStore { possible[possible.count - 1] }

    func require(_ condition: Bool, _ violation: @autoclosure () -> String) throws {
        if !condition { throw SweepViolation(description: violation()) }
    }

    /// Lets the cluster work until `isDone`. The member may end meanwhile, but not hang.
    @discardableResult
    private func wait(for what: String, until isDone: () -> Bool) throws -> MemberCore {
        let isInTime = cluster.run { member.core == nil || isDone() }
        guard let core = member.core else { throw Refused() }
        try require(isInTime, "it waits for ever for \(what)")
        return core
    }

    // MARK: Steps

    func start() throws {
        member.start(at: cluster.now)
        try wait(for: "its start") { member.isReady }
    }

    func write(_ write: SweepWrite) throws {
        let next = possible.map { $0.after(write) }
        possible += next
        member.propose(write)
        let core = try wait(for: "a write") { member.reply != nil }
        if case .failure(let error)? = member.reply { try require(!isKnown, "a write fails: \(error)") }
        possible = next
        possible[possible.count - 1].index = core.appliedIndex
    }

    func writeSome() throws { try write(.draw(for: expected, &random)) }

    func compact() throws {
        guard expected.revision - 3 > expected.compacted else { return }
        try write(.compact(expected.revision - 3))
        try wait(for: "a compaction") { member.core?.applier.store.compactionPending == false }
    }

    func defragment() throws {
        var result: Bool?
        member.loop?.defragment { result = $0 == nil }
        try wait(for: "a defragmentation") { result != nil }
        if result == false { try hasFailed("a defragmentation") }
    }

    func read() throws {
        guard let core = member.core else { throw Refused() }
        let (reached, error) = try compare(core, "it")
        possible = [reached]
        if let error { try hasFailed("a read (\(error))") }
    }

    /// After a scrub that finds nothing, everything can be read.
    private func scrub() throws {
        member.scrub(at: cluster.now)
        guard let core = member.core else { throw Refused() }
        if core.isDamaged { return try hasFailed("a scrub") }
        if isKnown, hasChecksums, let error = try compare(core, "it").error {
            throw SweepViolation(description: "the scrub finds nothing, but a read fails: \(error)")
        }
    }

    private func hash() throws {
        do { _ = try member.core?.applier.store.view().hashByRevision(0) } catch { try hasFailed("a hash (\(error))") }
    }

    private func compare(_ core: MemberCore, _ who: String) throws -> (ExpectedStore, error: (any Error)?) {
        let reached = possible.last { $0.isReached(by: core) }
        try require(
            reached != nil || !isKnown,
            "\(who) is at revision \(core.applier.store.currentRevision) instead of \(expected.revision), or has another "
                + "compaction, other leases or other roles")
        let (wrong, error) = (reached ?? expected).compare(with: core.applier.store.view())
        if let wrong, isKnown { throw SweepViolation(description: "\(who) gives \(wrong)") }
        if seemsCompacted, case .compacted? = error { return (reached ?? expected, nil) }
        return (reached ?? expected, error)
    }

    /// Whatever fails does so by damage, which is then told once, and of which no backup is made.
    private func hasFailed(_ what: String) throws {
        if member.disk.hasLostPower { throw Refused() }
        try require(isDamaged, "\(what) fails")
        cluster.pass(200)
        guard let core = member.core else { throw Refused() }
        try require(member.damageNotes == 1, "\(what) fails, and damage is told \(member.damageNotes) times")
        try require(Self.backup(of: core) == nil, "\(what) fails, and a backup is made all the same")
        hasReported = true
    }

    private static func backup(of core: MemberCore) -> [UInt8]? {
        var bytes: [UInt8] = []
        return (try? core.applier.backend.snapshot().write { bytes += $0 }) == nil ? nil : bytes
    }

    /// A backup that is handed out can be restored, and has everything.
    private func backUpAndRestore() throws {
        var isCommitted = false
        member.loop?.afterNextCommit { isCommitted = true }
        guard let backup = Self.backup(of: try wait(for: "a commit") { isCommitted }) else {
            return try hasFailed("a backup")
        }
        let other = try SweepMember(number: 0, style)
        try other.disk.plant(backup, at: "backup", modifiedAt: nil)
        var restoration = SnapshotRestoration(snapshot: "backup")
        restoration.checksIntegrity = false
        do { try restoration.restore(other.configuration, on: other.disk) } catch {
            throw SweepViolation(description: "its backup cannot be restored: \(error)")
        }
        other.start(at: cluster.now)
        SweepCluster(other, at: cluster.now).run { other.isReady }
        try requireSound(other, "the member that is restored from its backup")
    }

    func requireSound(_ other: SweepMember, _ who: String) throws {
        guard let core = other.core else { throw SweepViolation(description: "\(who) ends: \(other.refusal ?? "")") }
        if let error = try compare(core, who).error {
            throw SweepViolation(description: "\(who) cannot read: \(error)")
        }
    }

    /// A learner that the cluster knows of, and that has not started yet.
    func addMember() throws -> SweepMember {
        var members: [Member]?
        let change = MemberChange.add(peerURLs: [SweepMember.url(Self.newcomer)], isLearner: true, unixSeconds: 0)
        member.take(.request(.changeMembers(change, MemberProcess.reply { members = (try? $0.get().value) ?? [] })))
        let core = try wait(for: "a new member") { members != nil }
        guard let members, let own = members.first(where: \.isLearner) else {
            throw SweepViolation(description: "no member can be added")
        }
        let other = try SweepMember(number: Self.newcomer, style)
        other.joining = (RunningCluster(id: core.applier.cluster.id, members: members), own)
        cluster.members.append(other)
        return other
    }

    /// A new member gets everything, or nothing from a member that has told of damage.
    func awaitCatchingUp(of other: SweepMember) throws {
        cluster.run { other.isReady || other.core == nil || member.core == nil || member.damageNotes > 0 }
        if other.isReady || other.core == nil { return try requireSound(other, "a new member") }
        try hasFailed("a snapshot for a new member")
    }

    private func join() throws {
        let other = try addMember()
        defer { cluster.members = [member] }
        other.start(at: cluster.now)
        try awaitCatchingUp(of: other)
    }

    /// A stopped member that has got as far as a log has checksums for its database.
    func requireChecksums() throws {
        guard DataDirectory.exists(member.configuration, on: member.disk) else { return }
        let checksums = ChecksumFile(disk: member.disk, path: DirectoryImage.checksums)
        let backend = try Backend(
            disk: member.disk, path: DirectoryImage.database,
            options: BackendOptions(checksums: checksums, readOnly: true))
        defer { backend.close() }
        try require(backend.database.checksumOrigin == .stored, "its checksums are lost")
    }

    // MARK: What follows every case

    /// Reads, writes and all that reads the whole file, in any order, over three runs. Returns whether the member got through all.
    func followUp() throws -> Bool {
        var duties = [join, backUpAndRestore, compact, defragment, hash, scrub, writeSome].shuffled(using: &random)
        var hasRefused = false
        for run in 0..<3 {
            do {
                try start()
                for path in DirectoryImage.paths(on: member.disk) where random.one(in: 2) {
                    member.disk.hold(path, by: random.one(in: 2) ? .name : .descriptor)
                }
                // A reader that meets the damage first would hide what the others make of it.
                if possible.count > 1 || random.one(in: 2) { try read() }
                for _ in 0..<(run == 0 ? 5 : 1) { try duties.removeLast()() }
                try writeSome()
                try read()
            } catch is Refused {
                hasRefused = true
            }
            member.stop(random.pick(SweepMember.Stop.allCases), &random)
            try require(isDamaged || member.refusal == nil, "it refuses: \(member.refusal ?? "")")
            if let harm = member.disk.harm { throw SweepViolation(description: harm) }
        }
        return !hasRefused
    }
}
