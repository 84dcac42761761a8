import Testing

@testable import EtcdPassword

/// Who hashes what and when; the numbers are milliseconds.
@Suite struct HashingQueueTests {
    private final class Job {}

    @Test func idleThreadsTakeJobsInOrder() {
        var queue = HashingQueue<Job>()
        let jobs = [Job(), Job(), Job()]
        for (index, job) in jobs.enumerated() { queue.add(job, now: Int64(index)) }
        for job in jobs { #expect(queue.next(now: 10) === job) }
        #expect(queue.next(now: 10) == nil)
    }

    @Test func theRescuerLeavesWorkThatGoesOnAlone() {
        var queue = HashingQueue<Job>()
        #expect(queue.nextRescue == nil)
        let job = Job()
        queue.add(job, now: 100)
        #expect(queue.rescue(now: 199) == nil)
        #expect(queue.next(now: 150) === job)
        queue.ended(job)
        #expect(queue.nextRescue == nil)
        #expect(queue.rescue(now: 100_000) == nil)
    }

    /// On a busy machine no thread of idle priority gets to run, and clients give up after two seconds.
    @Test func theRescuerTakesWhatHasWaitedAMoment() {
        var queue = HashingQueue<Job>()
        let (first, second) = (Job(), Job())
        queue.add(first, now: 100)
        queue.add(second, now: 120)
        #expect(queue.nextRescue == 200)
        #expect(queue.rescue(now: 200) === first)
        #expect(queue.nextRescue == 220)
        #expect(queue.next(now: 600) === second)
    }

    /// An idle thread that gets no time would keep its job for ever.
    @Test func theRescuerDoesOnceWhatIsStuck() {
        var queue = HashingQueue<Job>()
        let (stuck, other) = (Job(), Job())
        queue.add(stuck, now: 0)
        queue.add(other, now: 60)
        #expect(queue.next(now: 50) === stuck)
        #expect(queue.rescue(now: 149) == nil)
        #expect(queue.rescue(now: 150) === stuck)
        #expect(queue.rescue(now: 159) == nil)
        #expect(queue.rescue(now: 160) === other)
        queue.ended(stuck)
        #expect(queue.nextRescue == nil)
    }

    /// etcd's logins get their share of a busy machine, too.
    @Test func theRescuerNeverRestsWhileJobsAreOverdue() {
        var queue = HashingQueue<Job>()
        let jobs = (0..<1_000).map { _ in Job() }
        for job in jobs { queue.add(job, now: 0) }
        for (number, job) in jobs.enumerated() { #expect(queue.rescue(now: 100 + 70 * Int64(number)) === job) }
    }
}
