import EtcdPassword
import EtcdThreads
import Glibc
import Synchronization

/// The threads that a `HashingQueue` describes: several of idle priority that only hash, and one of ordinary priority
/// that hands out the jobs, answers them, and is the rescuer.
///
/// A thread of idle priority takes no lock, because it may be suspended for long at any point, and a thread that waited
/// for the lock would be, too. It gets a job and returns an outcome.
///
/// Such a thread exists only while there is work. A killed process keeps its ports and file locks until its last thread has
/// run once more, and on a busy machine that would take many seconds.
final class HashingThreads: @unchecked Sendable {
    /// What remains to be done after a job, by the thread of ordinary priority.
    typealias Outcome = @Sendable () -> Void

    private final class Job: Sendable {
        let work: @Sendable () -> Outcome
        let stopped: Outcome
        /// Whether the job has been answered: the rescuer may have done it first. Only the dispatcher uses this.
        nonisolated(unsafe) var isAnswered = false

        init(work: @escaping @Sendable () -> Outcome, stopped: @escaping Outcome) {
            self.work = work
            self.stopped = stopped
        }
    }

    private struct Incoming {
        var jobs: [Job] = []
        var isStopped = false
    }

    /// How long a thread waits for another job, in milliseconds. Ending takes the allocator's locks, so a flood of logins
    /// must not end a thread for each.
    private static let idleTimeout: Int64 = 250

    private let incoming = Mutex(Incoming())
    private let wake = Semaphore()
    private let workerLimit: Int
    /// Used only by the dispatcher.
    private var workers: [Worker] = []
    private var queue = HashingQueue<Job>()
    private var dispatcher: ServiceThread?

    /// Starts the dispatcher, which starts up to `count` threads of idle priority.
    init(count: Int) {
        workerLimit = count
        dispatcher = ServiceThread("etcd-passwords") { [self] in dispatch() }
    }

    /// Runs `work` and then its outcome, or `stopped` when the threads end first. None of them may wait for anything.
    /// `work` may run twice; then only one outcome is run.
    func submit(_ work: @escaping @Sendable () -> Outcome, stopped: @escaping Outcome) {
        let isStopped = incoming.withLock { incoming in
            if !incoming.isStopped { incoming.jobs.append(Job(work: work, stopped: stopped)) }
            return incoming.isStopped
        }
        if isStopped { stopped() } else { wake.signal() }
    }

    /// Ends the threads. For waiting jobs `stopped` is called; jobs under way get no answer any more.
    func stop() {
        incoming.withLock { $0.isStopped = true }
        wake.signal()
        dispatcher?.join()
        dispatcher = nil
    }

    private func dispatch() {
        while true {
            let arrived = incoming.withLock { incoming in
                defer { incoming.jobs = [] }
                return incoming
            }
            var now = Clock.milliseconds
            for job in arrived.jobs { queue.add(job, now: now) }
            if arrived.isStopped { break }
            for worker in workers { serve(worker, now: now) }
            while queue.count > 0, let worker = addWorker() { serve(worker, now: now) }
            endIdleWorkers(now: now)
            now = Clock.milliseconds
            if let job = queue.rescue(now: now) {
                answer(job, job.work())
            } else {
                wake.wait(until: ([queue.nextRescue] + workers.map(\.endsAt)).compactMap { $0 }.min())
            }
        }
        while let job = queue.next(now: 0) { job.stopped() }
        for worker in workers { worker.end() }
    }

    /// Nil at the limit, or when the system gives no thread: then the rescuer does the jobs.
    private func addWorker() -> Worker? {
        guard workers.count < workerLimit else { return nil }
        let worker = Worker(wake: wake)
        // Never joined: a thread of idle priority may take long to end.
        guard ServiceThread.detach("etcd-password", { worker.run() }) else { return nil }
        workers.append(worker)
        return worker
    }

    private func endIdleWorkers(now: Int64) {
        workers.removeAll { worker in
            guard let endsAt = worker.endsAt, endsAt <= now else { return false }
            worker.end()
            return true
        }
    }

    private func serve(_ worker: Worker, now: Int64) {
        if let (job, outcome) = worker.takeOutcome() {
            queue.ended(job)
            answer(job, outcome)
        }
        guard !worker.isBusy else { return }
        if let job = queue.next(now: now) {
            worker.endsAt = nil
            worker.begin(job)
        } else if worker.endsAt == nil {
            worker.endsAt = now + Self.idleTimeout
        }
    }

    private func answer(_ job: Job, _ outcome: Outcome) {
        guard !job.isAnswered else { return }
        job.isAnswered = true
        outcome()
    }

    /// A thread of idle priority. It and the dispatcher take turns in using the fields here. The semaphore and the flag
    /// say whose turn it is.
    private final class Worker: @unchecked Sendable {
        /// Linux's SCHED_IDLE, which Glibc's headers define for GNU programs only. Such a thread gives way to any other
        /// at once, while one of low priority keeps its core for some milliseconds.
        private static let idlePolicy: Int32 = 5
        /// The lowest ordinary priority, for systems without an idle one.
        private static let niceness: Int32 = 19

        private let start = Semaphore()
        private let wake: Semaphore
        private let isDone = Atomic<Bool>(false)
        private let isEnded = Atomic<Bool>(false)
        private var job: Job?
        private var outcome: Outcome?
        private(set) var isBusy = false
        /// When the dispatcher ends the thread unless a job comes; nil while it has one.
        var endsAt: Int64?

        init(wake: Semaphore) { self.wake = wake }

        // MARK: For the dispatcher

        func begin(_ job: Job) {
            isBusy = true
            self.job = job
            start.signal()
        }

        func takeOutcome() -> (Job, Outcome)? {
            guard isBusy, isDone.load(ordering: .acquiring), let job, let outcome else { return nil }
            self.job = nil
            self.outcome = nil
            isDone.store(false, ordering: .relaxed)
            isBusy = false
            return (job, outcome)
        }

        /// Ends the thread. A busy one finishes its job first.
        func end() {
            isEnded.store(true, ordering: .releasing)
            start.signal()
        }

        // MARK: For the thread

        func run() {
            var parameters = sched_param()
            if sched_setscheduler(0, Self.idlePolicy, &parameters) != 0 {
                // On Linux this is the thread's own niceness.
                setpriority(__priority_which_t(PRIO_PROCESS.rawValue), 0, Self.niceness)
            }
            while true {
                start.wait(until: nil)
                guard !isEnded.load(ordering: .acquiring), let job else { return }
                outcome = job.work()
                isDone.store(true, ordering: .releasing)
                wake.signal()
            }
        }
    }
}

/// The system's semaphore. Unlike a lock, it is never held by a thread.
private final class Semaphore: @unchecked Sendable {
    private let raw: UnsafeMutablePointer<sem_t>

    init() {
        raw = .allocate(capacity: 1)
        sem_init(raw, 0, 0)
    }

    deinit {
        sem_destroy(raw)
        raw.deallocate()
    }

    func signal() { sem_post(raw) }

    /// Waits for a signal, or until the monotonic clock reads `deadline` milliseconds.
    func wait(until deadline: Int64?) {
        guard let deadline else {
            while sem_wait(raw) != 0 && errno == EINTR {}
            return
        }
        // The system's call knows only the wall clock. When that is set, one wait ends early or late.
        let left = max(0, deadline - Clock.milliseconds) * 1_000_000
        let due = Clock.unixNanoseconds + left
        var time = timespec(tv_sec: Int(due / 1_000_000_000), tv_nsec: Int(due % 1_000_000_000))
        while sem_timedwait(raw, &time) != 0 && errno == EINTR {}
    }
}
