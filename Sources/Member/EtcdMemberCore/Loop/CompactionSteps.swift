import EtcdConfiguration
import EtcdConsensus
import EtcdMVCC

/// Begins automatic compactions of the store, and carries out every compaction in steps.
struct CompactionSteps {
    private enum State {
        case idle
        case running(target: Int64, startedAt: Int64)
    }

    /// The default number of changes that one step drops: well under a millisecond's work.
    private static let usualLimit = 250
    /// Whoever sets only the pause between steps counts on this.
    private static let etcdsLimit = 1_000

    private let limit: Int
    private var automatic: AutoCompactor
    private var state = State.idle

    init(_ configuration: MemberConfiguration, checkInterval: Int64) {
        limit =
            configuration.compaction.batchLimit
            ?? (configuration.compaction.sleepMilliseconds == nil ? Self.usualLimit : Self.etcdsLimit)
        automatic = AutoCompactor(configuration.autoCompaction, checkInterval: checkInterval)
    }

    /// A heartbeat interval has passed.
    mutating func tick(_ context: inout LoopContext) {
        let (revision, now) = (context.applier.store.currentRevision, context.now)
        guard context.raft.leader != 0,
            let due = automatic.due(now: now, revision: revision, isLeader: context.isLeader)
        else { return }
        context.add(.note(.startsAutoCompaction(revision: due)))
        let id = context.nextRequestID()
        context.submit(LogEntry.compaction(at: due, id: id), id: id)
    }

    /// Drops `limit` changes of the pending compaction, or else as many as configured.
    mutating func step(limit: Int?, _ context: inout LoopContext) {
        let store = context.applier.store
        if case .idle = state { state = .running(target: store.compactedRevision, startedAt: context.now) }
        guard !store.pacedCompactionStep(limit: limit ?? self.limit), case .running(let target, let start) = state
        else {
            return
        }
        state = .idle
        context.add(.note(.finishedCompaction(revision: target, milliseconds: context.now - start)))
        // Clients may wait for the end of a compaction.
        context.add(.turn)
    }

    mutating func storeReplaced() { state = .idle }
}
