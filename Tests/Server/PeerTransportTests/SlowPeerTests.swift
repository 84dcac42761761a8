import EtcdRaftMessages
import Glibc
import NIOCore
import Synchronization
import Testing

@testable import EtcdPeerTransport

/// A peer that is alive and merely slow loses nothing.
@Suite(.serialized) struct SlowPeerTests {
    private func proposal(_ numbers: Range<Int>, bytes: Int) -> Message {
        Message(
            type: .propose, to: 2, from: 1,
            entries: numbers.map { Entry(term: 0, index: UInt64($0), data: Array(repeating: 1, count: bytes)) })
    }

    private func numbers(in messages: [Message]) -> [Int] { messages.flatMap(\.entries).map { Int($0.index) } }

    @Test("Proposals wait for a receiver that does not read, and heartbeats overtake them")
    func proposalsOnAStream() async throws {
        let one = try await Node(1, writeTimeout: 3_600_000, electionMilliseconds: 60_000)
        let two = try await Node(2, takes: false, backlogBytes: 1 << 20)
        one.transport.setPeer(2, urls: [two.url])
        two.transport.setPeer(1, urls: [one.url])
        try await one.connected(to: two)
        // More bytes, and more messages, than etcd queues.
        one.transport.send([proposal(0..<600, bytes: 100_000)] + (600..<6_000).map { proposal($0..<$0 + 1, bytes: 1) })
        try await two.log.wait("the receiver is full") { $0.received.count >= 10 }
        one.transport.send([peerHeartbeat(1, 2)])
        let seen = try await two.log.wait("everything is there") { contents in
            var untaken: [ReceivedMessages] = []
            two.log.change { swap(&untaken, &$0.untaken) }
            for part in untaken { part.taken() }
            return numbers(in: contents.received).count == 6_000
        }
        #expect(numbers(in: seen.received) == Array(0..<6_000))
        #expect(try #require(seen.received.firstIndex(of: peerHeartbeat(1, 2))) < 300)
        #expect(one.log.now.unreachable.isEmpty)
        try await one.stop()
        try await two.stop()
    }

    @Test("Without streams, any number of messages wait for their posts")
    func proposalsByPost() async throws {
        let (one, two) = (try await Node(1, electionMilliseconds: 60_000), try await Node(2))
        one.transport.setPeer(2, urls: [two.url])
        one.transport.send((0..<300).map { proposal($0..<$0 + 1, bytes: 1) })
        let seen = try await two.log.wait("all are there") { numbers(in: $0.received).count == 300 }
        #expect(numbers(in: seen.received).sorted() == Array(0..<300))
        #expect(one.log.now.unreachable.isEmpty)
        try await one.stop()
        try await two.stop()
    }

    @Test("Members that were all paused for longer than the read timeout keep their streams")
    func pause() async throws {
        let (one, two) = try await pair()
        let since = [one.transport.activeSince(2), two.transport.activeSince(1)]
        let pauses = [one, two].map { $0.group.next().submit { sleep(6) } }
        for pause in pauses { _ = try await pause.get() }
        two.transport.send([peerHeartbeat(2, 1)])
        try await one.log.wait("the heartbeat is there") { $0.received.count == 1 }
        #expect([one.transport.activeSince(2), two.transport.activeSince(1)] == since)
        try await one.stop()
        try await two.stop()
    }

    @Test("A request to transfer leadership overtakes no proposal")
    func transferInOutbox() {
        var outbox = Outbox(lifetime: .seconds(7), byteLimit: .max)
        let sent = [proposal(0..<1, bytes: 1), Message(type: .transferLeader, to: 2, from: 1)]
        for message in sent { _ = outbox.add(message, now: .now()) }
        let taken = sent.compactMap { _ in outbox.takeControl() ?? outbox.takeBulk() }
        #expect(taken == sent)
    }

    @Test("What waits for a post is joined, across messages of other types")
    func joinedInOutbox() {
        func append(_ indexes: Range<UInt64>, commit: UInt64, term: UInt64 = 1, context: [UInt8] = []) -> Message {
            Message(
                type: .append, term: term, logTerm: 1, index: indexes.lowerBound - 1,
                entries: indexes.map { Entry(term: 1, index: $0) }, commit: commit, context: context)
        }
        func response(_ index: UInt64, reject: Bool = false) -> Message {
            Message(type: .appendResponse, term: 1, index: index, reject: reject)
        }
        func heartbeat(commit: UInt64, _ context: [UInt8]) -> Message {
            Message(type: .heartbeat, term: 1, commit: commit, context: context)
        }
        let read = Message(type: .readIndex, entries: [Entry(data: [1])])
        let change = Message(type: .propose, entries: [Entry(type: .configurationChange, data: [1])])
        let (first, second) = (proposal(0..<1, bytes: 1), proposal(1..<2, bytes: 1))
        let joined: [(sent: [Message], taken: [Message])] = [
            (
                [append(1..<3, commit: 0), append(3..<3, commit: 1), append(3..<5, commit: 2)],
                [append(1..<5, commit: 2)]
            ),
            (
                [response(3), heartbeat(commit: 1, [7]), response(5), heartbeat(commit: 2, []), response(4)],
                [response(5), heartbeat(commit: 2, [7])]
            ),
            ([heartbeat(commit: 1, [7]), heartbeat(commit: 1, [8])], [heartbeat(commit: 1, [8])]),
            ([first, read, second], [proposal(0..<2, bytes: 1), read]),
        ]
        let apart = [
            [append(1..<3, commit: 0), append(4..<5, commit: 0)], [append(1..<3, commit: 0), append(2..<5, commit: 0)],
            [append(1..<3, commit: 0), append(3..<5, commit: 0, term: 2)],
            [append(1..<3, commit: 0), append(3..<5, commit: 0, context: [1])],
            [response(3), response(4, reject: true), response(5)], [first, change, second], [read, read],
            [proposal(0..<1, bytes: 40_000), proposal(1..<2, bytes: 40_000)],
        ]
        for (sent, expected) in joined + apart.map({ (sent: $0, taken: $0) }) {
            var (outbox, taken) = (Outbox(lifetime: .seconds(7), byteLimit: .max), [Message]())
            for message in sent { _ = outbox.add(message, now: .now()) }
            while let message = outbox.takeControl() ?? outbox.takeBulk() { taken.append(message) }
            #expect(taken == expected)
        }
    }

    @Test("The outbox gives up a message only when its client has")
    func outbox() {
        var outbox = Outbox(lifetime: .seconds(7), byteLimit: .max)
        let start = NIODeadline.now()
        let losses = [
            outbox.add(proposal(0..<5, bytes: 30_000), now: start),
            outbox.add(proposal(5..<6, bytes: 1), now: start + .seconds(1)),
            outbox.add(peerHeartbeat(1, 2), now: start + .seconds(1)), outbox.expire(start + .seconds(6)),
        ]
        #expect(losses.allSatisfy { $0 == Outbox.Loss() })
        let taken = [outbox.takeControl(), outbox.takeControl(), outbox.takeBulk()]
        #expect(taken == [peerHeartbeat(1, 2), nil, proposal(0..<2, bytes: 30_000)])
        let expired = outbox.expire(start + .seconds(7))
        #expect(expired == Outbox.Loss(messages: 2, proposals: 3))
        let last = outbox.takeBulk()
        #expect(last == proposal(5..<6, bytes: 1))
    }

    @Test(
        "Requests get as many connections as they need at once, and wait at the limit", arguments: [(1024, 40), (8, 4)])
    func requests(connectionLimit: Int, atOnce: Int) async throws {
        final class Calls: Sendable {
            let held = Mutex<[PeerCall]>([])
        }
        let calls = Calls()
        let one = try await Node(1, connectionLimit: connectionLimit)
        // It takes no further connection, and answers only when all of them carry a request.
        let answer: @Sendable (PeerCall) -> Void = { call in
            let full: [PeerCall] = calls.held.withLock { held in
                held.append(call)
                guard held.count == atOnce else { return [] }
                defer { held = [] }
                return held
            }
            for call in full { call.respond(PeerResponse(status: 200)) }
        }
        let two = try await Node(2, answer: answer, connectionLimit: atOnce)
        for _ in 0..<2 {
            let answered = try await withThrowingTaskGroup(of: Int.self) { group in
                for _ in 0..<40 {
                    group.addTask {
                        try await one.transport.request(PeerRequest("GET", "/"), urls: [two.url], timeout: .seconds(60))
                            .status
                    }
                }
                return try await group.reduce(0) { $0 + ($1 == 200 ? 1 : 0) }
            }
            #expect(answered == 40)
        }
        try await one.stop()
        try await two.stop()
    }
}
