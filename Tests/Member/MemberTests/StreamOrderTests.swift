import EtcdAPI
import EtcdRaftMessages
import EtcdWireFormat
import Testing

@testable import EtcdMemberCore

/// Which of a peer's puts are proposed, with a request timeout of 7 s.
@Suite struct StreamOrderTests {
    static let stories: [[(now: Int64, stream: UInt64, keys: String, kept: String)]] = [
        // The old stream comes first.
        [(0, 1, "aa", "aa"), (1, 2, "a", "a")],
        // It comes second, and keeps what was not written again.
        [(0, 2, "ab", "ab"), (1, 1, "accb", "cc"), (2, 2, "c", "c"), (3, 1, "cd", "d")],
        // Each of three gives way to the later ones.
        [(0, 3, "a", "a"), (1, 2, "ab", "b"), (2, 1, "abc", "c"), (3, 2, "bc", "bc")],
        // Its callers have timed out, and yet another stream does not bring them back.
        [(0, 2, "a", "a"), (7_000, 1, "b", ""), (7_001, 2, "a", "a"), (7_002, 3, "c", "c"), (7_003, 1, "a", "")],
        // Without a later write, it may take any time, as in etcd.
        [(0, 1, "a", "a"), (60_000, 1, "a", "a")],
    ]

    private func put(_ key: UInt8) -> Entry {
        var writer = WireWriter()
        PutRequest(key: [key], value: []).encode(into: &writer)
        return Entry(data: writer.bytes.withUnsafeBytes { LogEntry.encode(.put, request: $0, id: 1, caller: nil) })
    }

    @Test(arguments: stories.indices)
    func story(_ number: Int) {
        var order = StreamOrder()
        for (now, stream, keys, kept) in Self.stories[number] {
            var message = Message(type: .propose, to: 1, from: 2)
            (message.entries, message.streamNumber) = (keys.utf8.map(put), stream)
            order.expire(now: now)
            #expect(order.filter(&message, now: now, timeout: 7_000) == keys.count - kept.count)
            #expect(message.entries == kept.utf8.map(put), "at \(now)")
            #expect(message.streamNumber == 0)
        }
    }
}
