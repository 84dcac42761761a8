import EtcdThreads
import Synchronization

/// Begins jobs in order, on threads that exist only while there are jobs.
final class JobQueue: Sendable {
    /// The argument says whether the queue has been stopped, so that the job skips its work.
    typealias Job = @Sendable (Bool) -> Void

    private struct State {
        var jobs: [Job] = []
        var threads = 0
        var isStopped = false
        var stopping: CheckedContinuation<Void, Never>?
    }

    private let name: String
    private let threadLimit: Int
    private let state = Mutex(State())

    init(_ name: String, threads: Int) { (self.name, threadLimit) = (name, threads) }

    func submit(_ job: @escaping Job) {
        let needsThread = state.withLock { state in
            state.jobs.append(job)
            guard state.threads < threadLimit else { return false }
            state.threads += 1
            return true
        }
        if needsThread, !ServiceThread.detach(name, { [self] in runJobs() }) { runJobs() }
    }

    /// Returns once every job that was submitted before has run. To be called once.
    func stop() async {
        await withCheckedContinuation { done in
            state.withLock { state in
                state.isStopped = true
                if state.threads == 0 { done.resume() } else { state.stopping = done }
            }
        }
    }

    private func runJobs() {
        while let (job, isStopped) = next() { job(isStopped) }
    }

    /// Nil when the calling thread is to end.
    private func next() -> (Job, isStopped: Bool)? {
        state.withLock { state in
            if !state.jobs.isEmpty { return (state.jobs.removeFirst(), state.isStopped) }
            state.threads -= 1
            if state.threads == 0 { state.stopping.take()?.resume() }
            return nil
        }
    }
}
