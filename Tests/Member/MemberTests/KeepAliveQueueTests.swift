import EtcdAPI
import EtcdConsensus
import EtcdMemberCore
import Testing

@Suite struct KeepAliveQueueTests {
    /// The order in which the member answers, and the responses after each answer; `!` marks a lease that is renewed again.
    @Test(arguments: [
        ([0, 1, 2], ["a", "b", "c"]), ([2, 1, 0], ["", "", "ab!c!"]), ([1, 0, 2], ["", "ab!", "c"]),
    ])
    func responsesKeepTheOrderOfRequests(order: [Int], responses: [String]) {
        var queue = KeepAliveQueue<String>()
        let positions = ["a", "b", "c"].map { queue.add($0, for: 1) }
        let sent = order.map {
            queue.finish(positions[$0], with: .success([])).map { $0.request + ($0.hasWaited ? "!" : "") }.joined()
        }
        #expect(sent == responses)
        #expect(queue.isEmpty)
    }

    /// The first renewal takes long. Lease 0 is refused.
    @Test(
        arguments: [([1, 2, 3], [2, 3], [1]), ([1, 1, 2], [2], [1, 1]), ([1, 2, 0, 3], [2], [1, 0, 3])]
            as [([Int64], [Int64], [Int64])])
    func otherLeasesPassARenewalThatTakesLong(leases: [Int64], passing: [Int64], last: [Int64]) {
        var queue = KeepAliveQueue<Int>()
        for (position, lease) in leases.map({ (queue.add(0, for: $0), $0) }).dropFirst() {
            #expect(queue.finish(position, with: lease == 0 ? .failure(.permissionDenied) : .success([])).count == 0)
        }
        #expect([queue.startsTimer(), queue.startsTimer()] == [true, false])
        #expect(queue.timerFired().map(\.lease) == passing)
        #expect(queue.finish(0, with: .success([])).map(\.lease) == last)
        #expect([queue.isEmpty, queue.startsTimer()] == [true, false])
    }

    @Test func nothingPassesARenewalThatIsYoungerThanTheTimer() {
        var queue = KeepAliveQueue<Int>()
        for round in 0..<2 {
            let (first, second) = (queue.add(0, for: 1), queue.add(0, for: 2))
            _ = (queue.finish(second, with: .success([])), queue.startsTimer())
            if round == 0 { _ = queue.finish(first, with: .success([])) }
        }
        #expect(queue.timerFired().count == 0)
    }

    @Test(arguments: [(0, 1_000), (20_000, 1)])
    func inACrowdAStreamHasOneRenewalUnderWay(elsewhere: Int, most: Int) {
        var (queue, count) = (KeepAliveQueue<Int>(), 0)
        while queue.hasRoom(underWay: elsewhere + count) { count = queue.add(0, for: 1) + 1 }
        #expect(count == most)
    }
}
