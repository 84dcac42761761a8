import NIOCore
import Testing

@testable import EtcdRPC

/// Calls that end early while a reply is on its way: trailers follow only whole messages.
@Suite struct CutMessageTests {
    /// The ways to send two messages of ten bytes, or one of 25 in pieces: thirty bytes with their prefixes.
    enum Form: CaseIterable {
        case messages, parts, framed, pieces, missingPiece
    }

    enum Ending: CaseIterable {
        case deadline, exhausted, damaged

        var resetCode: UInt32 {
            switch self {
            case .deadline: 8
            case .exhausted: 11
            case .damaged: 2
            }
        }
    }

    private final class Idle: StreamHandler {
        func received(_ message: [UInt8]) {}
        func halfClosed() {}
        func cancelled(_ reason: CancelReason) {}
        func writable() {}
    }

    private typealias Abort = (Status) -> Void

    private func method(_ form: Form, _ abort: Box<Abort?>) -> Method {
        let half = [UInt8](repeating: 7, count: 5)
        if form == .pieces || form == .missingPiece {
            return .unary { call, _ in
                abort.value = { call.fail($0) }
                call.beginReply(length: 25, source: Idle())
                for _ in 0..<(form == .pieces ? 4 : 1) { call.continueReply(half) }
            }
        }
        return .stream { call in
            abort.value = { call.abort($0) }
            for _ in 0..<2 {
                switch form {
                case .parts: call.send(parts: [half, half])
                case .framed: call.send(framed: [0, 0, 0, 0, 10] + half + half, count: 1)
                default: call.send(half + half)
                }
            }
            return Idle()
        }
    }

    /// A client whose streams take `window` bytes.
    private func connect(_ method: Method, window: UInt32) throws -> RawClient {
        let client = try RawClient(methods: ["/t.T/M": method]) { $0.resetBurst = 2 }
        try client.write(RawClient.preface)
        try client.write(Frame(.settings, [0, 4] + Frame.word(window)))
        return client
    }

    private func call(_ client: RawClient, stream: UInt32) throws {
        try client.write(Frame.call("/t.T/M", stream: stream, [("grpc-timeout", "1S")]))
        try client.write(Frame(.data, flags: Frame.endStream, stream: stream, [0, 0, 0, 0, 0]))
    }

    @Test(arguments: Form.allCases, Ending.allCases)
    func whereverTheWindowEnds(form: Form, ending: Ending) throws {
        for window in UInt32(0)...31 {
            let abort = Box<Abort?>(nil)
            let client = try connect(method(form, abort), window: window)
            try call(client, stream: 1)
            switch ending {
            case .deadline: client.loop.advanceTime(by: .seconds(1))
            case .exhausted: abort.value?(Status(.resourceExhausted, "full"))
            case .damaged: abort.value?(Status(.dataLoss, "damaged"))
            }
            client.loop.run()
            try client.write(Frame(.windowUpdate, stream: 1, Frame.word(100)))
            let frames = try client.readFrames().filter { $0.stream == 1 }
            let count = frames.filter { $0.kind == Frame.Kind.data.rawValue }.reduce(0) { $0 + $1.payload.count }
            let last = try #require(frames.last)
            let isWhole = form == .pieces || form == .missingPiece ? count == 0 : count.isMultiple(of: 15)
            // A handler's status reaches the client wherever the message can be finished.
            if ending != .deadline, form != .pieces, form != .missingPiece {
                #expect(count == min(30, (Int(window) + 14) / 15 * 15), "\(window)")
            }
            if isWhole {
                #expect(last.kind == Frame.Kind.headers.rawValue && last.flags & Frame.endStream != 0, "\(window)")
            } else {
                #expect(last.kind == Frame.Kind.reset.rawValue && last.code == ending.resetCode, "\(window)")
                #expect(frames.allSatisfy { $0.flags & Frame.endStream == 0 }, "\(window)")
            }
            #expect(client.connection?.sessionIfOpen?.streams.isEmpty == true, "\(window)")
        }
    }

    /// A frame that is packed and waits for room in the socket is sent all the same, and may span messages.
    @Test(arguments: 0...30)
    func whatAPackedFrameTouchesIsKept(packed: Int) {
        var queue = OutboundQueue()
        for _ in 0..<3 { queue.append(parts: [[1, 2, 3], [4, 5]]) }
        let kept = max(10, (packed + 9) / 10 * 10)
        let dropped = queue.dropMessages(after: packed)
        #expect(dropped == 30 - kept && queue.pendingBytes == kept)
    }

    @Test func theResetsAreNotHeldAgainstTheClient() throws {
        let abort = Box<Abort?>(nil)
        let client = try connect(method(.pieces, abort), window: 7)
        for stream in stride(from: UInt32(1), to: 20, by: 2) {
            try call(client, stream: stream)
            abort.value?(Status(.resourceExhausted, "full"))
            #expect(try client.frames(.reset).map(\.stream) == [stream])
        }
        #expect(client.channel.isActive)
    }
}
