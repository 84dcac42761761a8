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
        queue.rescued(microseconds: 70_000, now: 600)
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
        queue.rescued(microseconds: 0, now: 150)
        #expect(queue.rescue(now: 159) == nil)
        #expect(queue.rescue(now: 160) === other)
        queue.ended(stuck)
        #expect(queue.nextRescue == nil)
    }

    @Test(arguments: [(1, 5_000), (4, 2_500), (64, 1_000)] as [(Int, Int64)])
    func theAllowanceGrowsWithTheCores(cores: Int, nextRescue: Int64) {
        var queue = HashingQueue<Job>(cores: cores)
        queue.add(Job(), now: 0)
        queue.rescued(microseconds: 2_000_000, now: 0)
        #expect(queue.nextRescue == nextRescue)
    }

    /// A flood of logins takes a second of processor time at first, and a fifth of one core from then on.
    @Test(arguments: [1, 50, 3_000])
    func theRescuerKeepsToItsAllowance(_ milliseconds: Int64) {
        var queue = HashingQueue<Job>()
        for _ in 0..<100 { queue.add(Job(), now: 0) }
        var busy: Int64 = 0
        var now: Int64 = 0
        let end: Int64 = 1_000_000
        while let due = queue.nextRescue, max(now, due) < end {
            now = max(now, due)
            guard queue.rescue(now: now) != nil else {
                Issue.record("no job at \(now), when one was due")
                return
            }
            queue.add(Job(), now: now)
            // Others have most of the machine, so that it takes longer than that.
            now += 3 * milliseconds
            queue.rescued(microseconds: 1_000 * milliseconds, now: now)
            busy += milliseconds
        }
        #expect(busy <= end / 5 + 1_000 + milliseconds)
        #expect(busy >= end / 7)
    }
}
