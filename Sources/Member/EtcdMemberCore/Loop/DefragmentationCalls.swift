import EtcdAPI
import EtcdBackend
import EtcdInvariants

/// How long a defragmentation took.
package struct DefragmentationReport: Sendable {
    /// From the first step to the last.
    package var nanoseconds: Int64
    /// The last step, which exchanged the files: commits waited for all of it.
    package var pauseNanoseconds: Int64
    /// The longest time that a commit could have waited for a step.
    package var longestStepNanoseconds: Int64

    package init(nanoseconds: Int64, pauseNanoseconds: Int64, longestStepNanoseconds: Int64) {
        self.nanoseconds = nanoseconds
        self.pauseNanoseconds = pauseNanoseconds
        self.longestStepNanoseconds = longestStepNanoseconds
    }
}

/// The size of the database file before and after.
package struct DefragmentationSizes: Sendable {
    package var file: (before: Int, after: Int)
    package var inUse: (before: Int, after: Int)
}

/// The outcome of a defragmentation.
package enum DefragmentationOutcome: Sendable {
    case done(DefragmentationReport)
    /// The file is as it was.
    case failed(DefragmentationError)
    /// A leader's snapshot replaces the state machine, and its file with it.
    case overtaken
}

/// The calls that wait for a defragmentation. One runs at a time. Calls that arrive meanwhile share the next one, since
/// the running one may already have copied the data that they want gone.
struct DefragmentationCalls {
    typealias Call = LoopAction.Then<EtcdError?>

    private enum State {
        case idle
        /// What a compaction has dropped so far must not be copied, so it is committed first.
        case awaitingCommit
        case running([Call])
    }

    /// Under NOSPACE a step copies this many times the usual bytes. No puts wait for it, and the copy is done sooner.
    private static let stepsAtOnce = 32

    private var state = State.idle
    /// For the next one.
    private var waiting: [Call] = []

    /// Whether one is running or about to.
    var isBusy: Bool { if case .idle = state { false } else { true } }

    mutating func add(_ call: @escaping Call, _ context: inout LoopContext) {
        waiting.append(call)
        if case .running = state { return }
        awaitCommit(&context)
    }

    private mutating func awaitCommit(_ context: inout LoopContext) {
        state = .awaitingCommit
        context.actions += [.awaitCommit(.defragmentation), .turn]
    }

    /// A commit that was awaited is done. A step is to copy `piece`.
    mutating func start(piece: (bytes: Int, records: Int), _ context: inout LoopContext) {
        guard case .awaitingCommit = state else { return }
        invariant(!waiting.isEmpty, "a defragmentation begins that nobody has asked for")
        state = .running(exchange(&waiting, with: []))
        let backend = context.applier.backend
        context.add(.note(.startsDefragmentation(fileSize: backend.fileSize, sizeInUse: backend.sizeInUse)))
        var piece = piece
        if context.applier.isOutOfSpace { piece.bytes *= Self.stepsAtOnce }
        context.add(.backend(.defragment(backend.beginDefragmentation(piece: piece))))
    }

    mutating func finish(_ work: Defragmentation, _ outcome: DefragmentationOutcome, _ context: inout LoopContext) {
        guard case .running(let calls) = state else {
            return invariant(context.isStopping, "a defragmentation has ended that was not running")
        }
        state = .idle
        var failure: EtcdError?
        switch outcome {
        case .done(let report): takeOver(work, report, &context)
        case .failed(let error):
            context.add(.note(.failedDefragmentation(error)))
            failure = EtcdError(.unknown, "\(error)")
        case .overtaken:
            context.add(.note(.defragmentationOvertaken))
            failure = .overtakenBySnapshot
        }
        for call in calls { context.add(.deferred(call(failure))) }
        if !waiting.isEmpty { awaitCommit(&context) }
    }

    private func takeOver(_ work: Defragmentation, _ report: DefragmentationReport, _ context: inout LoopContext) {
        let backend = context.applier.backend
        let (fileSize, sizeInUse) = (backend.fileSize, backend.sizeInUse)
        context.add(.retire(backend.finishDefragmentation(work)))
        context.applier.store.publish()
        let sizes = DefragmentationSizes(file: (fileSize, backend.fileSize), inUse: (sizeInUse, backend.sizeInUse))
        context.add(.note(.finishedDefragmentation(report, sizes)))
    }

    /// Fails the calls because the member stops.
    mutating func end(_ context: inout LoopContext) {
        if case .running(let calls) = state { waiting = calls + waiting }
        for call in waiting { context.add(.deferred(call(.stopped))) }
        self = DefragmentationCalls()
    }
}

extension MemberLoop {
    /// Defragments the database online, and calls `answer` at the end. It continues if its client disconnects:
    /// `etcdctl` waits for only five seconds.
    package func defragment(_ answer: @escaping (EtcdError?) -> Void) {
        perform(.defragment(then: LoopAction.calling(answer)))
    }
}

extension EtcdError {
    /// etcd has no such case: its members do not defragment while they install a snapshot.
    fileprivate static let overtakenBySnapshot = EtcdError(
        .unavailable, "etcdserver: the database was replaced by the leader's snapshot; defragment again")
}
