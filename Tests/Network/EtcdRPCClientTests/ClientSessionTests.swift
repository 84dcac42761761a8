import EtcdMessages
import NIOCore
import Testing

@testable import EtcdRPCClient

@Suite struct ClientSessionTests {
    private let session = ClientSession(scheme: "http", authority: "one:2379", userAgent: "test")

    /// The frames that the session sends, by kind, stream and length.
    private func sent() -> [String] {
        guard var output = session.takeOutput() else { return [] }
        if output.readableBytesView.first == UInt8(ascii: "P") { output.moveReaderIndex(forwardBy: 24) }
        var frames: [String] = []
        while let head = output.readBytes(length: FrameHead.length) {
            let frame = head.withUnsafeBytes { FrameHead($0) }
            output.moveReaderIndex(forwardBy: frame.payload)
            let kind = FrameKind(rawValue: frame.kind).map { "\($0)" } ?? "?"
            frames.append(
                "\(kind) \(frame.stream) \(frame.payload)\(frame.kind < 2 && frame.has(FrameFlag.endStream) ? " end" : "")"
            )
        }
        return frames
    }

    private func call(_ message: [UInt8] = [1, 2]) -> (RemoteCall, Observer) {
        let observer = Observer()
        let call = RemoteCall(observer: observer)
        session.open(call, path: "/etcdserverpb.KV/Put")
        session.send(message, on: call, isLast: true)
        return (call, observer)
    }

    @Test func aCallIsAHeadAndAMessage() throws {
        var server = Frames()
        server.add(.settings)
        let (_, observer) = call()
        #expect(sent() == ["settings 0 18", "windowUpdate 0 4", "headers 1 56", "data 1 7 end"])
        try server.addReply([7], stream: 1)
        session.receive(server.take())
        #expect(observer.messages == [[7]] && observer.outcome == "succeeded")
        _ = call()
        // From the second call on, the head only refers to the table.
        #expect(sent() == ["settings 0 0", "headers 3 7", "data 3 7 end"])
        #expect(session.callCount == 1)
    }

    @Test func bytesMayComeOneByOne() throws {
        var server = Frames()
        server.add(.settings)
        let calls = (0..<3).map { _ in call() }
        for stream in [5, 1, 3] as [UInt32] { try server.addReply([UInt8(stream)], stream: stream) }
        for byte in server.take().readableBytesView { session.receive(ByteBuffer(bytes: [byte])) }
        #expect(calls.map(\.1.messages) == [[[1]], [[3]], [[5]]])
        #expect(calls.allSatisfy { $0.1.outcome == "succeeded" })
    }

    @Test func refusalsSayWhetherTheServerBegan() throws {
        var server = Frames()
        server.add(.settings)
        // The second request is longer than its window, so it cannot have been carried out.
        let calls = (0..<5).map { call($0 == 1 ? Array(repeating: 1, count: 100_000) : [1]).1 }
        try server.addReply([], stream: 1, status: "8")
        server.add(.resetStream, stream: 3, [0, 0, 0, 7])
        server.add(.resetStream, stream: 5, [0, 0, 0, 8])
        // The server knows the calls up to stream 7.
        server.add(.goAway, [0, 0, 0, 7, 0, 0, 0, 0])
        session.receive(server.take())
        session.lost(EtcdError(.unavailable, "lost"))
        #expect(
            calls.map(\.outcome) == [
                "failed: resourceExhausted 100% grün", "unprocessed",
                "failed: cancelled stream terminated by RST_STREAM with error code: CANCEL", "failed: unavailable lost",
                "unprocessed",
            ])
    }

    @Test func aServerThatNeverSpokeMayHaveBegun() {
        let (_, observer) = call()
        session.lost(EtcdError(.unavailable, "lost"))
        #expect(observer.outcome == "failed: unavailable lost")
    }

    @Test func longMessagesWaitForTheirWindows() {
        let (_, first) = call(Array(repeating: 1, count: 100_000))
        let (_, second) = call()
        #expect(
            sent() == [
                "settings 0 18", "windowUpdate 0 4", "headers 1 56", "data 1 16384", "data 1 16384", "data 1 16384",
                "data 1 16383", "headers 3 7",
            ])
        var server = Frames()
        server.add(.settings)
        // The connection has room again, and then the stream, too.
        server.add(.windowUpdate, [0, 0, 0x40, 0])
        session.receive(server.take())
        #expect(sent() == ["settings 0 0", "data 3 7 end"])
        server.add(.windowUpdate, stream: 1, [0, 1, 0, 0])
        session.receive(server.take())
        #expect(sent() == ["data 1 16377"])
        server.add(.windowUpdate, [0, 1, 0, 0])
        session.receive(server.take())
        #expect(sent() == ["data 1 16384", "data 1 1709 end"])
        #expect(first.outcome == nil && second.outcome == nil)
    }

    @Test func callsTakeTurnsAtTheConnectionsWindow() {
        var server = Frames()
        server.add(.settings, [0, 4, 1, 0, 0, 0])
        session.receive(server.take())
        for size in [1 << 20, 1 << 20, 2] { _ = call([UInt8](repeating: 0, count: size)) }
        _ = sent()
        server.add(.windowUpdate, [0, 0, 0xC0, 7])
        session.receive(server.take())
        #expect(sent() == ["data 1 16384", "data 3 16384", "data 5 7 end", "data 1 16384"])
    }

    @Test func aLongResponseGetsItsWindowAtOnce() throws {
        let (call, _) = call()
        var server = Frames()
        server.add(.settings)
        try server.addHead([(":status", "200"), ("content-type", "application/grpc")], stream: 1)
        server.add(.data, stream: 1, [0, 4, 0, 0, 0, 9])
        server.add(.data, stream: 1, [9])
        session.receive(server.take())
        #expect(sent().count { $0 == "windowUpdate 1 4" } == 1 && call.credit > 64 << 20)
    }

    @Test func callsBeyondTheServersLimitWait() throws {
        var server = Frames()
        server.add(.settings, [0, 3, 0, 0, 0, 1])
        session.receive(server.take())
        let calls = [call(), call(), call()]
        #expect(sent().filter { $0.hasPrefix("headers") } == ["headers 1 56"])
        session.cancel(calls[1].0)
        try server.addReply([], stream: 1)
        session.receive(server.take())
        #expect(sent().filter { $0.hasPrefix("headers") } == ["headers 3 7"])
    }

    @Test func aLongHeadContinuesInFurtherFrames() {
        session.setMetadata([("token", String(repeating: "~", count: 12_000))])
        _ = call()
        #expect(sent().dropFirst(2).map { $0.prefix { $0 != " " } } == ["headers", "continuation", "data"])
    }

    @Test(arguments: [String(repeating: "a", count: 5_000), "line\nbreak", "nul\0"])
    func aHeadThatTheServerWouldNotTakeFailsItsCallAlone(token: String) {
        var server = Frames()
        server.add(.settings, [0, 6, 0, 0, 0x10, 0])
        session.receive(server.take())
        _ = sent()
        let observer = Observer()
        session.open(RemoteCall(observer: observer), path: "/etcdserverpb.KV/Put", extra: [("token", token)])
        #expect(observer.outcome?.hasPrefix("failed: invalidArgument") == true && sent() == [])
        _ = call()
        #expect(sent() == ["headers 1 56", "data 1 7 end"])
    }

    @Test func piecesOfFramesAndRepliesToCancelledCallsShowABacklog() throws {
        var server = Frames()
        server.add(.settings)
        let cancelled = call().0
        _ = call()
        session.cancel(cancelled)
        try server.addReply([1], stream: 3)
        session.receive(server.take())
        #expect(session.backlogBytes == 0)
        server.add(.data, stream: 1, [1, 2, 3])
        var frame = server.take()
        session.receive(frame.readSlice(length: 10)!)
        #expect(session.backlogBytes == 10)
        session.receive(frame)
        #expect(session.backlogBytes == 13)
        // A piece of another call's reply is that call's progress, and nobody else's.
        let open = call().0
        server.add(.data, stream: 5, [1, 2, 3])
        session.receive(server.take().getSlice(at: 0, length: 10)!)
        #expect(session.backlogBytes == 13 && open.receivedBytes == 10)
    }

    @Test func paddingIsGivenBackToTheWindow() throws {
        var server = Frames()
        server.add(.settings)
        let (_, observer) = call()
        try server.addHead([(":status", "200"), ("content-type", "application/grpc")], stream: 1)
        for _ in 0..<2 * ClientSession.Limit.callWindow / 256 {
            server.add(.data, flags: FrameFlag.padded, stream: 1, [255] + [UInt8](repeating: 0, count: 255))
        }
        session.receive(server.take())
        #expect(observer.outcome == nil && sent().count { $0 == "windowUpdate 1 4" } == 4)
    }

    @Test func theLastStreamNumberEndsTheConnectionGently() throws {
        session.nextStream = Int32.max - 2
        let (first, second) = (call().1, call().1)
        #expect(first.outcome == nil && second.outcome == "unprocessed" && !session.isOver)
    }

    @Test func anObserverThatCancelsHearsNothingMore() throws {
        var server = Frames()
        server.add(.settings)
        let (call, observer) = call()
        observer.whenReceived = { [session] in session.cancel(call) }
        try server.addHead([(":status", "200"), ("content-type", "application/grpc")], stream: 1)
        server.add(.data, flags: FrameFlag.endStream, stream: 1, [0, 0, 0, 0, 1, 1, 0, 0, 0, 0, 1, 2])
        session.receive(server.take())
        #expect(observer.messages == [[1]] && observer.outcome == nil)
    }

    @Test func aPausedObserverGetsTheRestLater() throws {
        var server = Frames()
        server.add(.settings)
        let (call, observer) = call()
        observer.whenReceived = { [session] in session.pause(call) }
        try server.addHead([(":status", "200"), ("content-type", "application/grpc")], stream: 1)
        server.add(.data, stream: 1, [0, 0, 0, 0, 1, 1, 0, 0, 0, 0, 1, 2])
        server.add(.data, stream: 1, [0, 0, 0, 0, 1, 3])
        try server.addHead([("grpc-status", "0")], stream: 1, isLast: true)
        session.receive(server.take())
        #expect(observer.messages == [[1]])
        session.resume(call)
        #expect(observer.messages == [[1], [2]])
        session.resume(call)
        #expect(observer.messages == [[1], [2], [3]] && observer.outcome == nil)
        session.resume(call)
        #expect(observer.outcome == "succeeded")
    }

    @Test(arguments: [
        (404, "unimplemented"), (503, "unavailable"), (401, "unauthenticated"), (200, "unknown"), (500, "unknown"),
    ])
    func whatIsNotGRPCHasAStatusToo(_ status: Int, _ code: String) throws {
        var server = Frames()
        server.add(.settings)
        let (_, observer) = call()
        try server.addHead([(":status", "\(status)")], stream: 1, isLast: true)
        session.receive(server.take())
        #expect(observer.outcome == "failed: \(code) unexpected HTTP status \(status) and no grpc-status")
    }

    @Test func pingsAreAnswered() {
        var server = Frames()
        server.add(.settings)
        server.add(.ping, [1, 2, 3, 4, 5, 6, 7, 8])
        _ = sent()
        session.receive(server.take())
        #expect(sent() == ["settings 0 0", "ping 0 8"])
    }

    /// A server that sends as much as it may, to an observer that pauses whenever it likes, does nothing wrong.
    @Test(arguments: 0..<3) func pausesNeverMakeTheServerWrong(seed: Int) throws {
        let (call, observer) = self.call()
        _ = session.takeOutput()
        var (pauses, frames, window) = (0, Frames(), ClientSession.Limit.callWindow)
        observer.whenReceived = { [session] in
            pauses += 1
            if pauses % (seed + 2) == 0 { session.pause(call) }
        }
        frames.add(.settings)
        try frames.addHead([(":status", "200"), ("content-type", "application/grpc")], stream: 1)
        // Messages of 5,000 bytes with their prefix, in the largest frames.
        let message = [0, 0, 0, UInt8(4_995 >> 8), UInt8(4_995 & 0xFF)] + [UInt8](repeating: 7, count: 4_995)
        var data: [UInt8] = []
        for _ in 0..<1_200 { data += message }
        var position = 0
        while position < data.count, observer.outcome == nil, !session.isOver {
            let length = min(16_384, window, data.count - position)
            if length > 0 {
                frames.add(.data, stream: 1, Array(data[position..<position + length]))
                (position, window) = (position + length, window - length)
                session.receive(frames.take())
            } else {
                session.resume(call)
            }
            guard var output = session.takeOutput() else { continue }
            while let head = output.readBytes(length: FrameHead.length)?.withUnsafeBytes({ FrameHead($0) }) {
                guard let payload = output.readSlice(length: head.payload) else { break }
                if head.kind == FrameKind.windowUpdate.rawValue, head.stream == 1 {
                    window += Int(payload.getInteger(at: payload.readerIndex, as: UInt32.self) ?? 0)
                }
            }
        }
        while observer.messages.count < 1_200, observer.outcome == nil { session.resume(call) }
        #expect(observer.outcome == nil && observer.messages.count == 1_200)
    }
}
