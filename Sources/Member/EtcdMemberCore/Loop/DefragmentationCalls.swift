import EtcdAPI
import EtcdBackend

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
    typealias Answer = (EtcdError?) -> Void

    /// Under NOSPACE a step copies this many times the usual bytes. No puts wait for it, and the copy is done sooner.
    fileprivate static let stepsAtOnce = 32

    fileprivate var running: [Answer] = []
    fileprivate var waiting: [Answer] = []
    fileprivate var isRunning = false

    /// Whether one is running or about to.
    var isBusy: Bool { isRunning || !waiting.isEmpty }
}

extension MemberLoop {
    /// Defragments the database online, and calls `answer` at the end. It continues if its client disconnects:
    /// `etcdctl` waits for only five seconds.
    package func defragment(_ answer: @escaping (EtcdError?) -> Void) {
        defragmentations.waiting.append(answer)
        if !defragmentations.isRunning { planDefragmentation() }
    }

    /// What a compaction has dropped so far must not be copied, so it is committed first.
    private func planDefragmentation() {
        schedule.await(.defragmentation)
        asksForTurn()
    }

    func startDefragmentation() {
        guard !defragmentations.isRunning, !defragmentations.waiting.isEmpty else { return }
        defragmentations.isRunning = true
        defragmentations.running = defragmentations.waiting
        defragmentations.waiting = []
        let backend = core.applier.backend
        note(.startsDefragmentation(fileSize: backend.fileSize, sizeInUse: backend.sizeInUse))
        var piece = pace.defragmentationPiece
        if core.applier.isOutOfSpace { piece.bytes *= DefragmentationCalls.stepsAtOnce }
        pending.backendWork.append(.defragment(backend.beginDefragmentation(piece: piece)))
    }

    func finishDefragmentation(_ work: Defragmentation, _ outcome: DefragmentationOutcome) {
        let answers = defragmentations.running
        defragmentations.running = []
        defragmentations.isRunning = false
        var failure: EtcdError?
        switch outcome {
        case .done(let report): takeOver(work, report)
        case .failed(let error):
            note(.failedDefragmentation(error))
            failure = EtcdError(.unknown, "\(error)")
        case .overtaken:
            note(.defragmentationOvertaken)
            failure = .overtakenBySnapshot
        }
        for answer in answers { pending.callbacks.append { answer(failure) } }
        if !defragmentations.waiting.isEmpty { planDefragmentation() }
    }

    private func takeOver(_ work: Defragmentation, _ report: DefragmentationReport) {
        let backend = core.applier.backend
        let (fileSize, sizeInUse) = (backend.fileSize, backend.sizeInUse)
        pending.retired = backend.finishDefragmentation(work)
        core.applier.store.publish()
        note(
            .finishedDefragmentation(
                report,
                DefragmentationSizes(
                    file: (fileSize, backend.fileSize), inUse: (sizeInUse, backend.sizeInUse))))
    }

    /// Fails the waiting calls because the member stops.
    func endDefragmentations() {
        for answer in defragmentations.running + defragmentations.waiting {
            pending.callbacks.append { answer(.stopped) }
        }
        defragmentations = DefragmentationCalls()
    }
}

extension EtcdError {
    /// etcd has no such case: its members do not defragment while they install a snapshot.
    fileprivate static let overtakenBySnapshot = EtcdError(
        .unavailable, "etcdserver: the database was replaced by the leader's snapshot; defragment again")
}
