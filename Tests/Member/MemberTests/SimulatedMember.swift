import EtcdAPI
import EtcdApplier
import EtcdBackend
import EtcdBolt
import EtcdBudget
import EtcdConfiguration
import EtcdDataDirectory
import EtcdDisk
import EtcdLease
import EtcdMVCC
import EtcdMembership
import EtcdRaft
import EtcdRaftMessages
import EtcdWireFormat
import EtcdWriteAheadLog
import TestSupport

@testable import EtcdConsensus
@testable import EtcdMemberCore

/// A member on a disk in memory, driven step by step in one thread.
///
/// It takes the place of the server's threads around the two shipped loops, ``LogBatch`` and ``BackendWork``, and decides
/// nothing. The test says when each thread gets on: the log is written and synchronised later, a commit of the backend is run
/// and finished at chosen moments.
final class SimulatedMember {
    static let heartbeat: Int64 = 100

    let disk: MemoryDisk
    let configuration: MemberConfiguration
    private let thresholds: MemberThresholds
    private(set) var opened: OpenedMember
    private(set) var loop: MemberLoop
    private(set) var raftLoop: ConsensusLoop
    /// What Raft's loop has reported, and the state machine's has not taken yet.
    private var reports: [ConsensusReport] = []
    private var clientIDs: RequestIDs
    private(set) var stopsAsRemoved = false
    private(set) var work: BackendWork
    /// Milliseconds on the clock of the test.
    var now: Int64 = 1_000
    private(set) var runs: UInt64 = 1
    private var random: SplitMix64

    /// Whether the member acts by itself, as a server does. Otherwise it ticks, campaigns, commits and compacts only when the
    /// test says so.
    var actsUnasked: Bool {
        get { loop.pace.actsUnasked }
        set { (loop.pace.actsUnasked, raftLoop.pace.actsUnasked) = (newValue, newValue) }
    }

    var peerActiveSince: (UInt64) -> Int64? {
        get { core.peerActiveSince }
        set { (core.peerActiveSince, consensus.peerActiveSince) = (newValue, newValue) }
    }

    /// Orders for the log that were not written yet, and the batch that was written and not synchronised.
    private var logOrders: [LogBatch.Order] = []
    private var batch: LogBatch?
    /// Orders for the backend's thread, and results of its work that the loop has not heard of.
    private var backendOrders: [BackendWork.Order] = []
    private var backendResults: [MemberLoop.Event] = []

    /// The appends that were not written yet.
    var orders: [Message] { logOrders.compactMap { if case .append(let message) = $0 { message } else { nil } } }

    /// What the loop gave out for requests that came as its events, until the test takes it.
    var answers: [ConsensusLoop.Answer] = []
    var answeredReads: [(reads: ConsensusLoop.Reads, error: EtcdError?)] = []
    var errands: [Errand] = []
    var raftErrands: [ConsensusErrand] = []
    var renewals: [RenewalAnswer] = []
    /// Why the process would have ended.
    private(set) var end: EndReason?
    /// What the core gave out, until the test takes it.
    var outcomes: [Applier.Outcome] = []
    var readyReads: [UInt64] = []
    var failedReads: [(token: UInt64, error: EtcdError)] = []
    var messages: [Message] = []
    var commits: [Commit] = []
    /// Snapshots for other members, each with the database that goes with it.
    var snapshots: [(Message, BackendSnapshot)] = []
    /// How often the state machine was replaced.
    var restorations = 0
    var wantsCommit = false
    var diskNotices: [DiskNotice] = []
    var membership: [Cluster.Effect] = []
    var changes: [MembershipChangeResult] = []
    var handovers: [(token: UInt64, error: EtcdError?)] = []
    var removedSelf = false
    var refusal: StartError?
    /// Whether orders for the log wait and none comes back.
    var diskStalls = false
    /// The same for the orders for the backend, while the member acts unasked.
    var databaseStalls = false
    /// Whether the state machine's loop gets no turns, as during a page fault.
    var waitsForFile = false
    /// If not, a leader's snapshot waits for ``runCommit()`` and ``finishCommit()``.
    var installsAtOnce = true
    /// The pairs that the member served first. It becomes ready only if it acts unasked.
    private(set) var firstContents: [String: String]?
    var isReady: Bool { firstContents != nil }
    /// Told of each order for the log, before it is written.
    var ordered: ((Message) -> Void)?

    var core: MemberCore { opened.core }
    var consensus: Consensus { opened.consensus }
    var store: Store { core.applier.store }

    /// A member called `name` of the cluster that `cluster` lists as `--initial-cluster` does.
    init(
        name: String = "default", cluster: String = "", disk: MemoryDisk = MemoryDisk(), seed: UInt64 = 1,
        arguments: [String] = [], joining: (cluster: RunningCluster, own: Member)? = nil,
        thresholds: MemberThresholds = MemberThresholds(), rules: LoadRules = LoadRules()
    ) throws {
        var arguments = ["--name", name, "--data-dir", "data"] + arguments
        if !cluster.isEmpty {
            let own = cluster.split(separator: ",").filter { $0.hasPrefix("\(name)=") }
                .map { $0.dropFirst(name.count + 1) }.joined(separator: ",")
            arguments += ["--initial-cluster", cluster, "--initial-advertise-peer-urls", own]
        }
        guard case .run(var parsed) = try MemberConfiguration.parse(arguments: arguments, environment: [:]) else {
            throw StartError("the arguments do not start a member")
        }
        // To a server, zero means the default. Tests use it to keep no entries at all.
        if arguments.contains(["--snapshot-catchup-entries", "0"]) { parsed.snapshotCatchUpEntries = 0 }
        parsed.loadRules = rules
        configuration = parsed
        self.thresholds = thresholds
        self.disk = disk
        random = SplitMix64(seed: seed)
        opened = try Self.open(parsed, disk, thresholds, seed: random.next(), run: 1, joining: joining)
        var pace = MemberLoop.Pace()
        // Comparisons of hashes would appear in every transcript that waits.
        pace.comparisonPause = 3_600_000
        pace.actsUnasked = false
        loop = MemberLoop(opened.core, parsed, now: 1_000, pace: pace)
        raftLoop = Self.raftLoop(for: opened, parsed, now: 1_000, actsUnasked: false)
        clientIDs = RequestIDs(memberID: opened.memberID, startedAt: 1, series: .clients)
        work = Self.work(for: opened, parsed, disk)
    }

    private static func raftLoop(
        for opened: OpenedMember, _ configuration: MemberConfiguration, now: Int64, actsUnasked: Bool
    ) -> ConsensusLoop {
        var pace = ConsensusLoop.Pace()
        pace.actsUnasked = actsUnasked
        opened.consensus.load = opened.core.load
        return ConsensusLoop(
            opened.consensus, advancesFirstElection: configuration.advancesFirstElection, now: now, pace: pace)
    }

    private static func work(
        for opened: OpenedMember, _ configuration: MemberConfiguration, _ disk: MemoryDisk
    ) -> BackendWork {
        BackendWork(
            disk: disk, walDirectory: opened.paths.wal, snapshots: opened.snapshots,
            kept: BackendWork.Kept(configuration))
    }

    private static func open(
        _ configuration: MemberConfiguration, _ disk: MemoryDisk, _ thresholds: MemberThresholds, seed: UInt64,
        run: UInt64,
        joining: (cluster: RunningCluster, own: Member)? = nil
    ) throws -> OpenedMember {
        var random = SplitMix64(seed: seed)
        var surroundings = MemberSurroundings(
            disk: disk, randomNumber: { Int.random(in: 0..<$0, using: &random) }, unixMilliseconds: run,
            waitingForLock: { _ in }, raftLog: nil)
        // Small ones, so that a short test moves through several and a crash copies little.
        surroundings.logOptions.segmentSize = 1024
        surroundings.thresholds = thresholds
        return try OpenedMember.open(configuration, surroundings, joining: joining)
    }

    // MARK: Turns

    /// A turn of the state machine's loop between two of Raft's; notes what they give out.
    func turn() {
        raftTurn()
        guard !waitsForFile else { return }
        loop.wake(at: now)
        takeReports()
        let dispatch = loop.advance()
        snapshots += dispatch.snapshots
        let orders = loop.settle()
        end = end ?? dispatch.end ?? orders.end
        backendOrders += orders.backendWork
        errands += orders.errands
        note(orders.applied)
        for body in orders.callbacks { body() }
        if orders.becomesReady { firstContents = (try? contents()) ?? [:] }
        raftLoop.take(.applied(loop.takeReport()))
        raftTurn()
        guard actsUnasked else { return }
        beginCommitIfDue()
        if loop.compactIfDue() { loop.compactionStepped(until: now) }
    }

    /// A turn of the state machine's loop alone, whose report the test passes on when it likes.
    func applyWithoutReporting() -> AppliedReport {
        loop.wake(at: now)
        takeReports()
        _ = loop.advance()
        note(loop.settle().applied)
        return loop.takeReport()
    }

    private func takeReports() {
        for report in exchange(&reports, with: []) { loop.take(.raft(report)) }
    }

    private func raftTurn() {
        raftLoop.wake(at: now)
        let orders = raftLoop.turn()
        messages += orders.messages
        for message in orders.appends { order(message) }
        logOrders += orders.records.map { .record($0) }
        if let report = orders.report { reports.append(report) }
        answers += orders.answers.byOrigin.joined()
        answeredReads += orders.reads
        renewals += orders.renewals
        raftErrands += orders.errands
        for reply in orders.replies { reply() }
        if orders.stopsAsRemoved { stopsAsRemoved = true }
        readyReads += orders.done.readyReads
        failedReads += orders.done.failedReads
        changes += orders.done.changes
        handovers += orders.done.handovers
        if orders.done.removedSelf { removedSelf = true }
        diskNotices += orders.done.diskNotices
    }

    private func note(_ output: MemberCore.Output) {
        outcomes += output.outcomes
        commits += output.commits
        membership += output.membership
        if output.restored { restorations += 1 }
        if output.wantsCommit { wantsCommit = true }
        if let refusal = output.refusal { self.refusal = refusal }
    }

    /// Hands `event` to the state machine's loop, as at the beginning of a turn.
    func take(_ event: MemberLoop.Event) {
        loop.wake(at: now)
        loop.take(event)
    }

    /// The same for Raft's loop.
    func take(_ event: ConsensusLoop.Event) {
        raftLoop.wake(at: now)
        raftLoop.take(event)
    }

    /// Gives Raft a message at once. A leader's snapshot is not compared with the store first.
    func step(_ message: Message) {
        if message.type == .snapshot, message.term >= consensus.term, !core.admitsSnapshot(message) { return }
        consensus.step(message)
    }

    /// One heartbeat interval passes.
    func tick() {
        now += Self.heartbeat
        if actsUnasked { turn() } else { consensus.tick() }
    }

    /// More rounds than any test needs until its member has nothing to do.
    private static let maximumRounds = 5_000

    /// Turns, writes and synchronises until nothing more follows. A loop that keeps asking for turns would take a whole core.
    func settle() throws {
        for _ in 0..<Self.maximumRounds {
            turn()
            if !diskStalls { try workOnDisk() }
            if hasMoreToDo { continue }
            turn()
            if hasMoreToDo { continue }
            let isBackendAtRest = backendOrders.isEmpty || databaseStalls
            let isAtRest = raftLoop.deadline > now && (waitsForFile || loop.deadline > now && isBackendAtRest)
            if !actsUnasked || diskStalls || isAtRest { return }
        }
        throw StartError("the member does not come to rest")
    }

    private var hasMoreToDo: Bool {
        consensus.raft.hasReady || !(logOrders.isEmpty || diskStalls)
            || !waitsForFile && (core.hasMoreToApply || !reports.isEmpty || !core.requests.isEmpty)
    }

    private func workOnDisk() throws {
        try writeLog()
        try synchronizeLog()
        if actsUnasked {
            guard !databaseStalls else { return }
            try runCommit()
            try finishCommit()
        } else if wantsCommit && consensus.isLeader {
            try commitNow()
        }
    }

    /// Starts an election as the server does: when the log's first entries have told who votes.
    func elect() throws {
        try settle()
        consensus.campaign()
        try settle()
    }

    // MARK: The log

    private func order(_ message: Message) {
        ordered?(message)
        logOrders.append(.append(message))
    }

    /// Writes what was ordered as one batch, unless the last one still waits to be synchronised.
    func writeLog() throws {
        guard batch == nil, !logOrders.isEmpty else { return }
        batch = try LogBatch(logOrders, to: opened.log, opened.snapshots)
        logOrders = []
    }

    /// Makes the batch durable and tells the loop. A leader's snapshot in it is installed at once.
    func synchronizeLog() throws {
        guard let batch else { return }
        if batch.mustSynchronize { try opened.log.synchronize() }
        self.batch = nil
        batch.finish(opened.log)
        if !batch.appended.isEmpty { take(.appended(batch.appended)) }
        for record in batch.records {
            try record.write(to: opened.log)
            take(.snapshotSaved(record.snapshot))
        }
        guard installsAtOnce, batch.appended.contains(where: { $0.snapshot?.isEmpty == false }) else { return }
        repeat {
            turn()
            try runCommit()
            try finishCommit()
        } while !loop.isBackendIdle || loop.schedule.mayRestore
        turn()
    }

    /// Everything that was ordered becomes durable.
    private func drainLog() throws {
        while batch != nil || !logOrders.isEmpty {
            try writeLog()
            try synchronizeLog()
        }
    }

    /// A leader's snapshot arrives: its database is stored, and then Raft is told.
    func receiveSnapshot(_ message: Message, _ database: BackendSnapshot) throws {
        let path = opened.snapshots.databasePath(index: message.snapshot?.metadata.index ?? 0)
        let file = try disk.open("\(path).tmp", .create)
        var offset = 0
        try database.write { piece in
            try file.write(piece, at: offset)
            offset += piece.count
        }
        try file.synchronize()
        file.close()
        try disk.rename("\(path).tmp", to: path)
        try disk.synchronizeDirectory(opened.snapshots.path)
        step(message)
    }

    // MARK: The backend

    @discardableResult
    private func beginCommitIfDue() -> Bool {
        guard let commit = loop.nextCommit() else { return false }
        backendOrders.append(.commit(commit.job, commit.plan))
        return true
    }

    /// Asks the loop for a commit before its time, and returns whether one began.
    @discardableResult
    func beginCommit(withSnapshot: Bool = false) -> Bool {
        guard loop.isBackendIdle else { return false }
        wantsCommit = false
        let usual = loop.schedule.limits
        defer { loop.schedule.limits = usual }
        if withSnapshot { loop.schedule.limits.snapshotCount = 0 }
        loop.wake(at: now)
        loop.schedule.want()
        return beginCommitIfDue()
    }

    /// The backend's thread carries out its orders, a commit among them, and takes a step of a defragmentation.
    func runCommit() throws {
        while !backendOrders.isEmpty {
            try work.carryOut(backendOrders.removeFirst(), reached: { _ in }, tell: { backendResults.append($0) })
        }
        guard let defragmentation = work.defragmentation, let result = try work.stepDefragmentation() else { return }
        switch result {
        case .success:
            let report = DefragmentationReport(nanoseconds: 0, pauseNanoseconds: 0, longestStepNanoseconds: 0)
            backendResults.append(.defragmented(defragmentation, .done(report)))
        case .failure(let error): backendResults.append(.defragmented(defragmentation, .failed(error)))
        }
    }

    /// The loop hears what the backend's thread has done. Unless the member acts unasked, the log records a snapshot at once.
    func finishCommit() throws {
        let results = backendResults
        backendResults = []
        for result in results { take(result) }
        guard !actsUnasked else { return }
        for case .committed(_, _?) in results {
            turn()
            try drainLog()
            turn()
        }
    }

    /// A whole commit, after one that may be under way.
    func commitNow(withSnapshot: Bool = false) throws {
        try runCommit()
        try finishCommit()
        beginCommit(withSnapshot: withSnapshot)
        try runCommit()
        try finishCommit()
    }

    func finishCompaction() throws {
        while !store.backend.offeredDrops.isEmpty { try commitNow() }
        while store.compactionStep() {}
    }

    // MARK: Requests

    /// Proposes a request and returns its id.
    @discardableResult
    func propose(_ kind: RaftRequestView.Kind, _ request: [UInt8]) -> UInt64 {
        let id = core.nextRequestID()
        consensus.propose([(id, request.withUnsafeBytes { LogEntry.encode(kind, request: $0, id: id) })], now: now)
        return id
    }

    @discardableResult
    func put(_ key: String, _ value: String, lease: Int64 = 0) -> UInt64 {
        propose(.put, Requests.put(key, value, lease: lease))
    }

    /// Hands a request to the loop, as a client's connection does; its answer comes in ``answers``. Returns its id.
    func request(_ kind: RaftRequestView.Kind, _ request: [UInt8], ticket: UInt32) -> UInt64 {
        let id = clientIDs.next()
        let entry = request.withUnsafeBytes { LogEntry.encode(kind, request: $0, id: id) }
        let proposal = ConsensusLoop.Proposal(id: id, kind: kind, entry: entry, cost: 0, ticket: ticket)
        take(.proposals(ConsensusLoop.Proposals(origin: 0, proposals: [proposal], arrival: 0)))
        return id
    }

    /// Lets a leader decide the cluster's version from those of the servers, and returns the one that it proposes.
    @discardableResult
    func decideClusterVersion(_ servers: [ClusterVersion?], now: Int64) -> ClusterVersion? {
        loop.wake(at: now)
        takeReports()
        return loop.run { VersionRounds.decide(servers, &$0) }
    }

    /// Proposes the member's name and client URLs, and returns the request's id.
    @discardableResult
    func publish(_ attributes: PublishedAttributes, now: Int64) -> UInt64 {
        let id = core.nextRequestID()
        consensus.propose([(id, core.clusterEntries.publication(of: attributes, id: id))], now: now)
        return id
    }

    /// The answer to the request `id`, once.
    func takeReply(_ id: UInt64) -> Applier.Reply? {
        guard let index = outcomes.firstIndex(where: { $0.requestID == id }) else { return nil }
        return outcomes.remove(at: index).reply
    }

    /// The pairs that the published view shows.
    func contents() throws -> [String: String] {
        var found: [String: String] = [:]
        _ = try store.publisher.latest().range(key: [0], end: [0]) { pair in
            guard let view = try? KeyValueView(pair.encoded) else { return }
            found[String(decoding: view.key, as: UTF8.self)] = String(decoding: view.value, as: UTF8.self)
        }
        return found
    }

    // MARK: Ends

    /// The power goes. What was not synchronised survives in part; the member is gone until ``reopen()``.
    func crash(random: inout SplitMix64) {
        disk.crash(random: &random)
        answers = []
        answeredReads = []
        outcomes = []
        readyReads = []
        failedReads = []
        messages = []
        commits = []
        snapshots = []
        wantsCommit = false
    }

    /// Starts the member from what its disk holds.
    func reopen() throws {
        runs += 1
        firstContents = nil
        end = nil
        (logOrders, batch, backendOrders, backendResults, reports) = ([], nil, [], [], [])
        opened = try Self.open(configuration, disk, thresholds, seed: random.next(), run: runs)
        loop = MemberLoop(opened.core, configuration, now: now, pace: loop.pace)
        raftLoop = Self.raftLoop(for: opened, configuration, now: now, actsUnasked: actsUnasked)
        clientIDs = RequestIDs(memberID: opened.memberID, startedAt: runs, series: .clients)
        work = Self.work(for: opened, configuration, disk)
    }

    /// A clean end and a new start.
    func restart() throws {
        try stop()
        try reopen()
    }

    /// A clean end.
    func stop() throws {
        try settle()
        try commitNow()
        if let message = raftLoop.lastAppend() { order(message) }
        try drainLog()
        work.cancelDefragmentation()
        try opened.log.close()
        core.applier.backend.close()
    }
}

extension StageLimits {
    /// Those of a member with ample memory, except for the limits that are given.
    static func small(unapplied: Int? = nil, forwarded: Int? = nil, uncommitted: Int? = nil) -> StageLimits {
        var limits = StageLimits(MemoryBudget(bytes: .max))
        limits.unapplied = unapplied ?? limits.unapplied
        limits.forwarded = forwarded ?? limits.forwarded
        limits.uncommitted = uncommitted ?? limits.uncommitted
        return limits
    }
}

/// Encoded requests.
enum Requests {
    static func put(_ key: String, _ value: String, lease: Int64 = 0) -> [UInt8] {
        var writer = WireWriter()
        PutRequest(key: Array(key.utf8), value: Array(value.utf8), lease: lease).encode(into: &writer)
        return writer.bytes
    }

    static func delete(_ key: String, end: String = "") -> [UInt8] {
        var writer = WireWriter()
        DeleteRangeRequest(key: Array(key.utf8), rangeEnd: Array(end.utf8)).encode(into: &writer)
        return writer.bytes
    }

    static func txn(_ request: TxnRequest) -> [UInt8] {
        var writer = WireWriter()
        request.encode(into: &writer)
        return writer.bytes
    }

    static func compaction(_ revision: Int64, physical: Bool) -> [UInt8] {
        var request = CompactionRequest(revision: revision)
        request.physical = physical
        var writer = WireWriter()
        request.encode(into: &writer)
        return writer.bytes
    }

    static func grant(_ id: Int64, ttl: Int64) -> [UInt8] {
        var writer = WireWriter()
        writer.int64(1, ttl)
        writer.int64(2, id)
        return writer.bytes
    }

    static func revoke(_ id: Int64) -> [UInt8] {
        var writer = WireWriter()
        writer.int64(1, id)
        return writer.bytes
    }
}
