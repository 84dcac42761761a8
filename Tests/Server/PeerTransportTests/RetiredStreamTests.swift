import EtcdPeerTransport
import EtcdRaftMessages
import Glibc
import NIOCore
import Testing

/// What a partition has held up in a stream, after that was replaced or has timed out.
@Suite struct RetiredStreamTests {
    /// Accepts streams from member 1, and says nothing on them until there are two of each kind.
    private func silentStreams(of node: Node) throws -> [StreamKind: [RawClient]] {
        let (listener, port) = try Node.listen(0)
        defer { close(listener) }
        node.transport.setPeer(1, urls: ["http://127.0.0.1:\(port)"])
        var streams: [StreamKind: [RawClient]] = [:]
        var others: [RawClient] = []
        while StreamKind.allCases.contains(where: { streams[$0, default: []].count < 2 }) {
            let client = RawClient(accepting: listener)
            let head = try #require(client.read { String(decoding: $0, as: UTF8.self).hasSuffix("\r\n\r\n") })
            let path = String(decoding: head, as: UTF8.self).split(separator: " ")[1]
            guard let kind = StreamKind.allCases.first(where: { path.hasPrefix($0.path + "/") }) else {
                others.append(client)
                continue
            }
            client.write("HTTP/1.1 200 OK\r\nX-Server-Version: 3.4.23\r\nTransfer-Encoding: chunked\r\n\r\n")
            streams[kind, default: []].append(client)
        }
        return streams
    }

    private func send(_ message: Message, on client: RawClient, _ kind: StreamKind = .messages) {
        var encoder = StreamEncoder(kind)
        var frame = [UInt8](repeating: 0, count: encoder.size(of: message))
        frame.withUnsafeMutableBytes { encoder.encode(message, into: $0) }
        client.write(Array("\(String(frame.count, radix: 16))\r\n".utf8) + frame + Array("\r\n".utf8))
    }

    private func proposal(_ byte: UInt8) -> Message {
        var message = Message(type: .propose, to: 2, from: 1)
        message.entries = [Entry(data: [byte])]
        return message
    }

    @Test(arguments: [nil, 500] as [Int64?])
    func itStillArrives(readTimeout: Int64?) async throws {
        let node = try await Node(2, readTimeout: readTimeout)
        var index: UInt64 = 0
        for (kind, clients) in try silentStreams(of: node) {
            for client in clients.reversed() {
                index += 1
                let message = peerAppend(1, 2, behind: 10 * index, bytes: 10)
                send(message, on: client, kind)
                try await node.log.wait("the message on \(kind) arrives") { $0.received.contains(message) }
            }
        }
        try await node.stop()
    }

    @Test(arguments: [true, false])
    func onlyLaterProposalsWaitForItsEnd(endsByItself: Bool) async throws {
        let node = try await Node(2)
        let streams = try #require(try silentStreams(of: node)[.messages])
        let other = Message(type: .heartbeatResponse, to: 2, from: 1, term: 3)
        send(proposal(2), on: streams[1])
        send(other, on: streams[1])
        try await node.log.wait("what is no proposal passes") { $0.received == [other] }
        send(proposal(1), on: streams[0])
        if endsByItself { streams[0].write("0\r\n\r\n") }
        let log = try await node.log.wait("both proposals arrive") { $0.received.count == 3 }
        #expect(log.received == [other, proposal(1), proposal(2)])
        // Nothing more can come on it.
        _ = streams[0].read { _ in false }
        #expect(streams[0].isClosedByPeer)
        try await node.stop()
    }

    enum Reason: CaseIterable { case itIsDead, tooManyWait, theLeaderChanges }

    /// The request timeout is too long to end their wait.
    @Test(arguments: Reason.allCases)
    func theyDoNotWaitIf(_ reason: Reason) async throws {
        let node = try await Node(
            2, backlogBytes: reason == .tooManyWait ? 2_000 : nil, electionMilliseconds: 3_600_000)
        let streams = try #require(try silentStreams(of: node)[.messages])
        if reason == .itIsDead { streams[0].forget() }
        let proposals = (UInt8(1)...20).map(proposal)
        for proposal in proposals { send(proposal, on: streams[1]) }
        try await node.log.wait("all proposals arrive") {
            if reason == .theLeaderChanges { node.transport.leaderChanged() }
            return $0.received == proposals
        }
        try await node.stop()
    }
}
