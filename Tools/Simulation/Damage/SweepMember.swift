import EtcdAPI
import EtcdBackend
import EtcdBolt
import EtcdConfiguration
import EtcdConsensus
import EtcdDataDirectory
import EtcdDisk
import EtcdMemberCore
import EtcdMembership
import EtcdRaftMessages
import EtcdWriteAheadLog

/// A member of the sweep: its disk, and the shipped loop on it. Unlike in a ``Simulation``, all that the loop orders is done at
/// once, so that a case takes milliseconds.
final class SweepMember {
    enum Stop: CaseIterable { case orderly, kill, powerLoss }

    /// How the member keeps its files.
    struct Style {
        var snapshotCount = 100_000
        /// Whether the store takes the paths of a large one, whose start does not read its file.
        var isLarge = false
    }

    /// What a process has.
    private struct Process {
        let opened: OpenedMember
        let loop: MemberLoop
        let raft: ConsensusLoop
        let work: BackendWork
        let removal: GradualRemoval
        var events: [MemberLoop.Event] = []
        var raftEvents: [ConsensusLoop.Event] = []
        var requestIDs: RequestIDs
    }

    let disk = MemoryDisk()
    var configuration: MemberConfiguration
    /// Whether an orderly stop leaves a list of free pages in the database, as bbolt's tools and earlier releases do.
    var leavesFreeList = false
    var joining: (cluster: RunningCluster, own: Member)?
    /// Why it did not start, or has ended.
    private(set) var refusal: String?
    /// Of the running process: whether it serves, and how often it has told of damage.
    private(set) var isReady = false
    private(set) var damageNotes = 0
    /// The answer to the last request.
    private(set) var reply: Result<[UInt8], EtcdError>?
    private let style: Style
    private var process: Process?
    private var retired: [RetiredFile] = []

    var loop: MemberLoop? { process?.loop }
    var core: MemberCore? { process?.loop.core }

    static func url(_ number: Int) -> String { "http://127.0.0.1:\(2380 + number)" }

    /// Number 0 begins a cluster of its own; the others join.
    init(number: Int, _ style: Style) throws {
        self.style = style
        let arguments = [
            "--name", "m\(number)", "--data-dir", DirectoryImage.folder, "--initial-cluster",
            "m\(number)=\(Self.url(number))", "--initial-cluster-state", number == 0 ? "new" : "existing",
            "--initial-advertise-peer-urls", Self.url(number), "--snapshot-count", "\(style.snapshotCount)",
            "--snapshot-catchup-entries", "1", "--max-wals", "3", "--max-snapshots", "2",
        ]
        guard case .run(let configuration) = try MemberConfiguration.parse(arguments: arguments, environment: [:])
        else { throw StartError("the arguments do not start a member") }
        self.configuration = configuration
    }

    func start(at now: Int64) {
        (refusal, isReady, damageNotes) = (nil, false, 0)
        let removal = GradualRemoval(on: disk, piece: 8 << 10)
        var surroundings = MemberSurroundings(
            disk: removal, randomNumber: { $0 / 2 }, unixMilliseconds: UInt64(now), waitingForLock: { _ in },
            raftLog: nil)
        surroundings.logOptions.segmentSize = 16 << 10
        surroundings.thresholds.store.checksums.piece = 256
        surroundings.thresholds.store.checksums.slack = 2_000
        if style.isLarge {
            surroundings.thresholds.store.savedIndex.leastKeys = 0
            surroundings.thresholds.store.savedIndex.block = 256
            surroundings.thresholds.store.savedFreeListBytes = 0
        }
        do {
            let opened = try OpenedMember.open(configuration, surroundings, joining: joining)
            var pace = MemberLoop.Pace()
            (pace.purge, pace.compactionStep, pace.defragmentationPiece) = (300, 20, (bytes: 20_000, records: 40))
            process = Process(
                opened: opened, loop: MemberLoop(opened.core, configuration, now: now, pace: pace),
                raft: ConsensusLoop(opened.consensus, advancesFirstElection: true, now: now),
                work: BackendWork(
                    disk: removal, walDirectory: opened.paths.wal, snapshots: opened.snapshots,
                    kept: BackendWork.Kept(configuration)),
                removal: removal,
                requestIDs: RequestIDs(memberID: opened.memberID, startedAt: UInt64(now), series: .clients))
            process?.work.scrub = Scrub(
                opened.core.applier.backend.scrubTarget, interval: 1, now: now, unixMilliseconds: UInt64(now))
        } catch {
            end("\(error)")
        }
    }

    func stop(_ how: Stop, _ random: inout SimulationRandom) {
        if how == .orderly, let process {
            do {
                for case .committed(let job, _) in process.events { process.loop.take(.committed(job, nil)) }
                if let message = process.raft.lastAppend() { try write([.append(message)], process.opened) }
                try process.opened.log.close()
                try process.loop.leaveForNextStart()
                // Last, since any later commit takes the list away again.
                if leavesFreeList { try process.loop.core.applier.backend.database.storeFreeList() }
            } catch {
                refusal = "\(error)"
            }
        }
        end(refusal)
        if how == .powerLoss { disk.crash(random: &random) }
    }

    private func end(_ reason: String?) {
        refusal = reason
        _ = process?.loop.finish()
        _ = process?.raft.finish()
        (process, retired) = (nil, [])
        disk.endProcess()
    }

    // MARK: What comes in

    func take(_ event: MemberLoop.Event) { process?.events.append(event) }

    func take(_ event: ConsensusLoop.Event) { process?.raftEvents.append(event) }

    func propose(_ write: SweepWrite) {
        reply = nil
        guard let id = process?.requestIDs.next() else { return }
        let (kind, bytes) = write.request
        let entry = bytes.withUnsafeBytes { LogEntry.encode(kind, request: $0, id: id, caller: nil) }
        let proposal = ConsensusLoop.Proposal(id: id, kind: kind, entry: entry, cost: 0, ticket: 1)
        take(.proposals(ConsensusLoop.Proposals(origin: 0, proposals: [proposal], arrival: 0)))
    }

    /// Receives a leader's snapshot as the transport does, and says whether it was taken.
    func receive(_ message: Message, database: ((UnsafeRawBufferPointer) throws -> Void) throws -> Void) -> Bool {
        guard let index = message.snapshot?.metadata.index, let snapshots = process?.opened.snapshots,
            let file = try? snapshots.receiveDatabase(index: index, serial: 1)
        else { return false }
        do {
            try database { try file.append($0) }
            try SentDatabase.check(file.temporaryPath, index: index, on: snapshots.disk)
            try file.keep()
        } catch {
            file.abandon()
            return false
        }
        take(.messages([message]))
        return true
    }

    /// Lets the scrub go over the whole file, or as far as the first damage.
    func scrub(at now: Int64) {
        while let step = process?.work.scrub?.step(at: now), step.bytes > 0, !step.completesPass {}
    }

    // MARK: Turns

    /// When the next turn is due.
    var deadline: Int64 {
        guard let process else { return .max }
        return process.events.isEmpty && process.raftEvents.isEmpty
            ? min(process.loop.deadline, process.raft.deadline) : 0
    }

    /// Gives Raft's loop a turn, and the state machine's if it has something to do. Returns what is for other members.
    func turn(at now: Int64) -> (messages: [Message], snapshots: [(Message, BackendSnapshot)])? {
        guard let process else { return nil }
        self.process?.events = []
        self.process?.raftEvents = []
        process.raft.wake(at: now)
        for event in process.raftEvents { process.raft.take(event) }
        let orders = process.raft.turn()
        for answer in orders.answers.byOrigin.joined() { reply = answer.reply }
        for body in orders.replies { body() }
        var snapshots: [(Message, BackendSnapshot)] = []
        let (loop, events) = (process.loop, process.events + [orders.report].compactMap { $0.map { .raft($0) } })
        do {
            try write(orders.appends.map { .append($0) } + orders.records.map { .record($0) }, process.opened)
            guard !events.isEmpty || loop.deadline <= now else { return (orders.messages, []) }
            loop.wake(at: now)
            for event in events { loop.take(event) }
            let dispatch = loop.advance()
            snapshots = dispatch.snapshots
            if let end = dispatch.end { throw end.error }
            try carryOut(loop.settle(), process)
            take(.applied(loop.takeReport()))
            if let commit = loop.nextCommit() { try carryOut(.commit(commit.job, commit.plan), process.work) }
            if loop.compactIfDue() { loop.compactionStepped(until: now) }
            try defragment(process)
            giveBack(to: process.removal)
        } catch {
            end("\(error)")
        }
        return (orders.messages, snapshots)
    }

    private func write(_ orders: [LogBatch.Order], _ opened: OpenedMember) throws {
        guard !orders.isEmpty else { return }
        let batch = try LogBatch(orders, to: opened.log, opened.snapshots)
        if batch.mustSynchronize { try opened.log.synchronize() }
        batch.finish(opened.log)
        if !batch.appended.isEmpty { take(.appended(batch.appended)) }
        for record in batch.records {
            try record.write(to: opened.log)
            take(.snapshotSaved(record.snapshot))
        }
    }

    private func carryOut(_ orders: MemberLoop.Orders, _ process: Process) throws {
        for case .givesUp in orders.notes { damageNotes += 1 }
        for body in orders.callbacks { body() }
        for order in orders.backendWork { try carryOut(order, process.work) }
        if let file = orders.retired { retired.append(file) }
        if orders.becomesReady { isReady = true }
        if !orders.asksVersions.isEmpty { take(.versions(orders.asksVersions.map { _ in .server })) }
        if let end = orders.end { throw end.error }
    }

    private func carryOut(_ order: BackendWork.Order, _ work: BackendWork) throws {
        try work.carryOut(order, reached: { _ in }, tell: { take($0) })
    }

    private func defragment(_ process: Process) throws {
        guard let defragmentation = process.work.defragmentation else { return }
        switch try process.work.stepDefragmentation() {
        case nil: process.loop.asksForTurn()
        case .success?:
            let report = DefragmentationReport(nanoseconds: 0, pauseNanoseconds: 0, longestStepNanoseconds: 0)
            take(.defragmented(defragmentation, .done(report)))
        case .failure(let error)?: take(.defragmented(defragmentation, .failed(error)))
        }
    }

    private func giveBack(to removal: GradualRemoval) {
        if !retired.isEmpty, retired[0].isUnused() { removal.take(retired.removeFirst().file) }
        removal.giveBack()
    }
}

/// Members with a clock, and a network that loses nothing.
final class SweepCluster {
    /// How long anything may take, in milliseconds: some election timeouts.
    private static let timeout: Int64 = 3_000

    var members: [SweepMember]
    private(set) var now: Int64

    /// A cluster that goes on from earlier ones begins at a later time, so that its requests get other ids.
    init(_ member: SweepMember, at now: Int64) {
        members = [member]
        self.now = now
    }

    /// Lets the members work until `isDone`, and says whether it came to that.
    @discardableResult
    func run(until isDone: () -> Bool) -> Bool {
        let end = now + Self.timeout
        while !isDone() {
            let next = members.map(\.deadline).min() ?? .max
            // Time passes even where members never rest.
            now = max(now + 1, min(next, end))
            guard now < end else { return false }
            for member in members where member.deadline <= now { turn(member) }
        }
        return true
    }

    func pass(_ milliseconds: Int64) {
        let end = now + milliseconds
        run { now >= end }
    }

    private func turn(_ member: SweepMember) {
        guard let dispatch = member.turn(at: now) else { return }
        func receiver(_ message: Message) -> SweepMember? { members.first { $0.core?.settings.memberID == message.to } }
        for message in dispatch.messages { receiver(message)?.take(.messages([message])) }
        for (message, database) in dispatch.snapshots {
            let succeeded = receiver(message)?.receive(message) { try database.write(to: $0) } ?? false
            member.take(.snapshotReported(to: message.to, succeeded: succeeded))
        }
    }
}
