import EtcdThreads
import Glibc
import Synchronization

/// Runs jobs one after the other at the lowest ordinary priority. Its thread exists only while there are jobs, for the reason
/// that ``HashingThreads`` gives.
final class LowPriorityQueue: Sendable {
    /// The argument says whether the queue has been stopped, so that the job skips its work.
    typealias Job = @Sendable (Bool) -> Void

    private struct State {
        var jobs: [Job] = []
        var isRunning = false
        var isStopped = false
    }

    private static let niceness: Int32 = 19

    private let name: String
    private let state = Mutex(State())

    init(_ name: String) { self.name = name }

    func submit(_ job: @escaping Job) {
        let wasRunning = state.withLock { state in
            defer { state.isRunning = true }
            state.jobs.append(job)
            return state.isRunning
        }
        if wasRunning { return }
        let hasThread = ServiceThread.detach(name) { [self] in
            // On Linux this is the thread's own niceness.
            setpriority(__priority_which_t(PRIO_PROCESS.rawValue), 0, Self.niceness)
            runJobs()
        }
        if !hasThread { runJobs() }
    }

    /// Returns once every job that was submitted before has run.
    func stop() async {
        let isRunning = state.withLock { state in
            state.isStopped = true
            return state.isRunning
        }
        if isRunning { await withCheckedContinuation { done in submit { _ in done.resume() } } }
    }

    private func runJobs() {
        while true {
            let (job, isStopped) = state.withLock { state in
                state.isRunning = !state.jobs.isEmpty
                return (state.isRunning ? state.jobs.removeFirst() : nil, state.isStopped)
            }
            guard let job else { return }
            job(isStopped)
        }
    }
}
