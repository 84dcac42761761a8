import EtcdWatch
import Testing

@Suite struct WatchCrowdTests {
    /// All watch one key, which is updated 500 times. They read nothing at first, and then take turns.
    @Test(arguments: [1, 30, 300])
    func slowWatchersGetEverythingWithinOneBound(count: Int) throws {
        var options = WatchOptions(clusterID: 1, memberID: 1)
        (options.streamByteLimit, options.crowdByteLimit) = (10_000, 100_000)
        let hub = WatchHub(options: options, currentRevision: 1)
        var store = TestStore()
        var (unread, events) = ([Int](repeating: 0, count: count), 0)
        for stream in 0..<UInt64(count) {
            hub.openStream(WatchStreamID(stream))
            hub.create(WatchCreate(key: [0x6b], rangeEnd: []), on: WatchStreamID(stream))
        }
        for round in 0..<100_000 where events < 500 * count {
            if round < 500 {
                store.apply([("k", String(repeating: "v", count: 100))])
                hub.commit(
                    revision: store.currentRevision, changes: store.posted(after: hub.currentRevision), history: store)
            }
            try hub.catchUpStep(history: store, byteBudget: 1_000)
            for delivery in hub.drainOutput() {
                unread[Int(delivery.stream.rawValue)] += delivery.byteCount
                events += delivery.eventCount
            }
            try #require(unread.reduce(0, +) < 2 * options.crowdByteLimit + 1_500 * count)
            for stream in unread.indices where round >= 200 && stream % 10 == round % 10 {
                hub.streamWritten(WatchStreamID(UInt64(stream)), bytes: exchange(&unread[stream], with: 0))
            }
        }
        #expect(events == 500 * count)
    }
}
