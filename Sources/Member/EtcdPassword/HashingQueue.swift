/// Decides in which order passwords are hashed, and on which threads.
///
/// Threads of idle priority do the hashing, so that most of a flood of logins takes only processor time that is not
/// needed elsewhere. On a busy machine there is little of that, and a login must still end before its client gives up.
/// So one thread of ordinary priority, the rescuer, takes over jobs that have waited a moment. A flood so takes at most
/// one core from other calls. Times are milliseconds of any clock that does not go back.
package struct HashingQueue<Job: AnyObject> {
    private struct Entry {
        var job: Job
        /// When it arrived, or when an idle thread started it.
        var since: Int64
    }

    /// How long a job waits for an idle thread, or is in progress on one, before the rescuer may take it: about what a
    /// hash of the usual cost takes on a thread that gets to run. Clients give up after two seconds.
    private let rescueDelay: Int64 = 100

    private var waiting: [Entry] = []
    /// The jobs that idle threads are working on and the rescuer has not taken over.
    private var running: [Entry] = []

    package init() {}

    /// How many jobs wait for a thread.
    package var count: Int { waiting.count }

    /// Adds `job` after the others.
    package mutating func add(_ job: Job, now: Int64) {
        waiting.append(Entry(job: job, since: now))
    }

    /// The next job for a thread of idle priority, which calls ``ended(_:)`` afterwards.
    package mutating func next(now: Int64) -> Job? {
        guard !waiting.isEmpty else { return nil }
        let job = waiting.removeFirst().job
        running.append(Entry(job: job, since: now))
        return job
    }

    /// A thread of idle priority is done with `job`.
    package mutating func ended(_ job: Job) {
        running.removeAll { $0.job === job }
    }

    /// The next job for the rescuer. A job that is already
    /// running is done a second time, because its thread may not get to run for a long while.
    package mutating func rescue(now: Int64) -> Job? {
        guard let due = nextRescue, due <= now else { return nil }
        if let first = running.first, first.since + rescueDelay <= now { return running.removeFirst().job }
        return waiting.removeFirst().job
    }

    /// When the rescuer may next find a job; nil as long as there is none.
    package var nextRescue: Int64? {
        [running.first, waiting.first].compactMap { $0?.since }.min().map { $0 + rescueDelay }
    }
}
