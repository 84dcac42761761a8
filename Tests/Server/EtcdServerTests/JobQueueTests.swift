import Dispatch
import Synchronization
import Testing

@testable import EtcdServer

@Suite struct JobQueueTests {
    @Test func jobsRunSideBySideAndAStopWaitsForAll() async {
        let queue = JobQueue("test", threads: 2)
        let (second, done) = (DispatchSemaphore(value: 0), Counter())
        queue.submit { _ in
            second.wait()
            done.count.add(1, ordering: .relaxed)
        }
        for _ in 0..<10 { queue.submit { _ in done.count.add(1, ordering: .relaxed) } }
        queue.submit { _ in second.signal() }
        await queue.stop()
        let count = done.count.load(ordering: .relaxed)
        #expect(count == 11)
    }

    private final class Counter: Sendable {
        let count = Atomic(0)
    }
}
