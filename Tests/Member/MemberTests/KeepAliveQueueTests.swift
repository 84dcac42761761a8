import EtcdMemberCore
import Testing

@Suite struct KeepAliveQueueTests {
    /// The order in which the member answers, and the responses after each answer; `!` marks a lease that is renewed again.
    @Test(arguments: [
        ([0, 1, 2], ["a", "b", "c"]), ([2, 1, 0], ["", "", "ab!c!"]), ([1, 0, 2], ["", "ab!", "c"]),
    ])
    func responsesKeepTheOrderOfRequests(order: [Int], responses: [String]) {
        var queue = KeepAliveQueue<String, Int>()
        let positions = ["a", "b", "c"].map { queue.add($0) }
        let sent = order.map { queue.finish(positions[$0], with: 0).map { $0.0 + ($0.hasWaited ? "!" : "") }.joined() }
        #expect(sent == responses)
        #expect(queue.isEmpty)
    }

    @Test(arguments: [(0, 1_000), (20_000, 1)])
    func inACrowdAStreamHasOneRenewalUnderWay(elsewhere: Int, most: Int) {
        var (queue, count) = (KeepAliveQueue<Int, Int>(), 0)
        while queue.hasRoom(underWay: elsewhere + count) { count = queue.add(0) + 1 }
        #expect(count == most)
    }
}
