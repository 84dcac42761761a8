import EtcdMessages
import Foundation
import NIOCore
import TestSupport
import Testing

@testable import EtcdRPCClient

/// What RFC 9113 and "gRPC over HTTP/2" demand of a client that receives, section by section.
@Suite struct ConformanceTests {
    private struct Frame: Sendable {
        var kind: UInt8
        var flags: UInt8 = 0
        var stream: UInt32 = 0
        var payload: [UInt8] = []
    }

    private static func frame(_ kind: FrameKind, _ flags: UInt8, _ stream: UInt32, _ payload: [UInt8] = []) -> Frame {
        Frame(kind: kind.rawValue, flags: flags, stream: stream, payload: payload)
    }

    /// A field that is not indexed, with its name spelled out.
    private static func field(_ name: String, _ value: String) -> [UInt8] {
        [0, UInt8(name.utf8.count)] + name.utf8 + [UInt8(value.utf8.count)] + value.utf8
    }

    private static let grpc = [0x88] + field("content-type", "application/grpc")
    private static let settings = frame(.settings, 0, 0)
    private static let head = frame(.headers, 4, 1, grpc)
    private static let reply = frame(.data, 0, 1, [0, 0, 0, 0, 1, 7])
    private static let trailers = frame(.headers, 5, 1, field("grpc-status", "0"))
    private static let large: [UInt8] = [0x7F, 0xFF, 0xFF, 0xFF]
    private static let zero: [UInt8] = [0, 0, 0, 0]
    private static let ping: [UInt8] = zero + zero

    /// What the server sends after its SETTINGS, while a call is open on stream 1; what the client answers; how the call ends.
    private static let table: [(rule: String, frames: [Frame], reaction: String)] = [
        ("4.1 unknown flags are ignored", [frame(.headers, 0x54, 1, grpc), reply, trailers], "succeeded"),
        ("4.1 the reserved bit is ignored", [frame(.headers, 4, 0x8000_0001, grpc), reply, trailers], "succeeded"),
        (
            "4.2 a frame is too long", [head, frame(.data, 0, 1, .init(repeating: 0, count: 16_385))],
            "GOAWAY FRAME_SIZE_ERROR"
        ),
        ("4.3 a block cannot be decoded", [frame(.headers, 4, 1, [0xFF, 0x7F])], "GOAWAY COMPRESSION_ERROR"),
        (
            "4.3 a frame within a block", [frame(.headers, 0, 1, grpc), frame(.ping, 0, 0, ping)],
            "GOAWAY PROTOCOL_ERROR"
        ),
        (
            "4.3 an unknown frame within a block", [frame(.headers, 0, 1, grpc), Frame(kind: 99, stream: 1)],
            "GOAWAY PROTOCOL_ERROR"
        ),
        ("5.1 DATA on an idle stream", [frame(.data, 0, 3)], "GOAWAY PROTOCOL_ERROR"),
        ("5.1 RST_STREAM on an idle stream", [frame(.resetStream, 0, 3, zero)], "GOAWAY PROTOCOL_ERROR"),
        ("5.1 WINDOW_UPDATE on an idle stream", [frame(.windowUpdate, 0, 3, [0, 0, 0, 1])], "GOAWAY PROTOCOL_ERROR"),
        (
            "5.1 frames on a closed stream are dropped",
            [head, reply, trailers, reply, frame(.resetStream, 0, 1, zero)], "succeeded"
        ),
        ("5.1.1 a stream of the server's", [frame(.headers, 4, 2, grpc)], "GOAWAY PROTOCOL_ERROR"),
        ("5.5 unknown frames are ignored", [Frame(kind: 99, stream: 5), head, reply, trailers], "succeeded"),
        ("6.1 DATA on stream 0", [frame(.data, 0, 0)], "GOAWAY PROTOCOL_ERROR"),
        ("6.1 padding", [head, frame(.data, 8, 1, [2, 0, 0, 0, 0, 1, 7, 0, 0]), trailers], "succeeded"),
        ("6.1 too much padding", [head, frame(.data, 8, 1, [2, 0])], "GOAWAY PROTOCOL_ERROR"),
        ("6.2 HEADERS on stream 0", [frame(.headers, 4, 0, grpc)], "GOAWAY PROTOCOL_ERROR"),
        (
            "6.2 padding and priority", [frame(.headers, 0x2C, 1, [1] + zero + [9] + grpc + [0]), reply, trailers],
            "succeeded"
        ),
        ("6.3 PRIORITY is ignored", [frame(.priority, 0, 9, zero + [1]), head, reply, trailers], "succeeded"),
        ("6.3 PRIORITY on stream 0", [frame(.priority, 0, 0, zero + [1])], "GOAWAY PROTOCOL_ERROR"),
        ("6.3 PRIORITY of another length", [frame(.priority, 0, 1, zero)], "GOAWAY FRAME_SIZE_ERROR"),
        ("6.4 RST_STREAM on stream 0", [frame(.resetStream, 0, 0, zero)], "GOAWAY PROTOCOL_ERROR"),
        ("6.4 RST_STREAM of another length", [frame(.resetStream, 0, 1, [0])], "GOAWAY FRAME_SIZE_ERROR"),
        ("6.4 RST_STREAM is not answered by one", [frame(.resetStream, 0, 1, [0, 0, 0, 2])], "failed: internal"),
        ("6.5 SETTINGS on a stream", [frame(.settings, 0, 1)], "GOAWAY PROTOCOL_ERROR"),
        ("6.5 SETTINGS of another length", [frame(.settings, 0, 0, zero)], "GOAWAY FRAME_SIZE_ERROR"),
        ("6.5 an acknowledgement with a payload", [frame(.settings, 1, 0, [0, 3] + zero)], "GOAWAY FRAME_SIZE_ERROR"),
        ("6.5.2 a server that enables push", [frame(.settings, 0, 0, [0, 2, 0, 0, 0, 1])], "GOAWAY PROTOCOL_ERROR"),
        ("6.5.2 too large a window", [frame(.settings, 0, 0, [0, 4, 0x80, 0, 0, 0])], "GOAWAY FLOW_CONTROL_ERROR"),
        ("6.5.2 too small a frame size", [frame(.settings, 0, 0, [0, 5, 0, 0, 0x3F, 0xFF])], "GOAWAY PROTOCOL_ERROR"),
        ("6.5.2 too large a frame size", [frame(.settings, 0, 0, [0, 5, 1, 0, 0, 0])], "GOAWAY PROTOCOL_ERROR"),
        ("6.5.2 unknown settings are ignored", [frame(.settings, 0, 0, [9, 9] + large)], "SETTINGS open"),
        ("6.6 PUSH_PROMISE", [frame(.pushPromise, 4, 1, [0, 0, 0, 2])], "GOAWAY PROTOCOL_ERROR"),
        ("6.7 PING is answered", [frame(.ping, 0, 0, ping)], "PING open"),
        ("6.7 its acknowledgement is not", [frame(.ping, 1, 0, ping)], "open"),
        ("6.7 PING on a stream", [frame(.ping, 0, 1, ping)], "GOAWAY PROTOCOL_ERROR"),
        ("6.7 PING of another length", [frame(.ping, 0, 0, zero)], "GOAWAY FRAME_SIZE_ERROR"),
        ("6.8 GOAWAY on a stream", [frame(.goAway, 0, 1, ping)], "GOAWAY PROTOCOL_ERROR"),
        (
            "6.8 calls up to the last stream go on",
            [frame(.goAway, 0, 0, [0, 0, 0, 1] + zero), head, reply, trailers], "succeeded"
        ),
        (
            "6.8 a second GOAWAY lowers the last stream",
            [frame(.goAway, 0, 0, large + zero), frame(.goAway, 0, 0, ping)], "unprocessed"
        ),
        ("6.8 what was answered was processed", [head, frame(.goAway, 0, 0, ping)], "failed: unavailable"),
        ("6.9 WINDOW_UPDATE of another length", [frame(.windowUpdate, 0, 0, [1])], "GOAWAY FRAME_SIZE_ERROR"),
        ("6.9 no increment for the connection", [frame(.windowUpdate, 0, 0, zero)], "GOAWAY PROTOCOL_ERROR"),
        (
            "6.9 no increment for a stream", [frame(.windowUpdate, 0, 1, zero)],
            "RST_STREAM PROTOCOL_ERROR failed: internal"
        ),
        ("6.9.1 the connection's window overflows", [frame(.windowUpdate, 0, 0, large)], "GOAWAY FLOW_CONTROL_ERROR"),
        (
            "6.9.1 a stream's window overflows", [frame(.windowUpdate, 0, 1, large)],
            "RST_STREAM FLOW_CONTROL_ERROR failed: internal"
        ),
        (
            "6.9.2 SETTINGS make a window overflow",
            [frame(.windowUpdate, 0, 1, [0, 0, 0, 99]), frame(.settings, 0, 0, [0, 4] + large)],
            "GOAWAY FLOW_CONTROL_ERROR"
        ),
        (
            "6.10 a block in pieces",
            [
                frame(.headers, 0, 1, [0x88]), frame(.continuation, 0, 1, Array(grpc[1...])),
                frame(.continuation, 4, 1), reply, trailers,
            ], "succeeded"
        ),
        ("6.10 CONTINUATION without a block", [frame(.continuation, 4, 1, grpc)], "GOAWAY PROTOCOL_ERROR"),
        ("7 unknown codes", [frame(.resetStream, 0, 1, large)], "failed: internal"),
        (
            "8.1 interim responses", [frame(.headers, 4, 1, field(":status", "100")), head, reply, trailers],
            "succeeded"
        ),
        ("8.1 DATA before HEADERS", [reply], "RST_STREAM PROTOCOL_ERROR failed: internal"),
        ("8.1 trailers that do not end the stream", [head, head], "RST_STREAM PROTOCOL_ERROR failed: internal"),
        ("8.3.2 no status", [frame(.headers, 4, 1, Array(grpc[1...]))], "RST_STREAM PROTOCOL_ERROR failed: internal"),
        (
            "8.7 REFUSED_STREAM after the whole request, which haproxy may have passed on",
            [frame(.resetStream, 0, 1, [0, 0, 0, 7])], "failed: unavailable"
        ),
        (
            "8.7 REFUSED_STREAM after an answer", [head, frame(.resetStream, 0, 1, [0, 0, 0, 7])], "failed: unavailable"
        ),
        (
            "10.5 a block without end", [frame(.headers, 0, 1, grpc), frame(.continuation, 0, 1)],
            "GOAWAY ENHANCE_YOUR_CALM"
        ),
        ("gRPC: trailers only", [frame(.headers, 5, 1, grpc + field("grpc-status", "5"))], "failed: notFound"),
        ("gRPC: no trailers", [head, frame(.data, 1, 1)], "failed: internal"),
        (
            "gRPC: trailers within a message", [head, frame(.data, 0, 1, [0, 0, 0, 0, 2, 7]), trailers],
            "failed: internal"
        ),
        (
            "gRPC: a proxy's page",
            [frame(.headers, 4, 1, field(":status", "502")), frame(.data, 1, 1, Array("<html>".utf8))],
            "RST_STREAM CANCEL failed: unavailable"
        ),
        (
            "gRPC: a compressed message", [head, frame(.data, 0, 1, [1, 0, 0, 0, 0])],
            "RST_STREAM CANCEL failed: internal"
        ),
    ]

    private static func bytes(_ frames: [Frame]) -> [UInt8] {
        var bytes = ByteBuffer()
        for frame in frames {
            bytes.writeMultipleIntegers(
                UInt32(frame.payload.count) << 8 | UInt32(frame.kind), frame.flags, frame.stream)
            bytes.writeBytes(frame.payload)
        }
        return Array(bytes.readableBytesView)
    }

    private func session(_ observers: [Observer]) -> (ClientSession, [RemoteCall]) {
        let session = ClientSession(scheme: "http", authority: "one:2379", userAgent: "test")
        let calls = observers.map { RemoteCall(observer: $0) }
        for call in calls {
            session.open(call, path: "/etcdserverpb.KV/Put")
            session.send([1, 2], on: call, isLast: true)
        }
        return (session, calls)
    }

    private func reaction(to bytes: [UInt8], after greeting: [Frame] = [settings]) -> String {
        let observer = Observer()
        let (session, _) = session([observer])
        session.receive(ByteBuffer(bytes: Self.bytes(greeting)))
        _ = session.takeOutput()
        session.receive(ByteBuffer(bytes: bytes))
        var words: [String] = []
        var output = session.takeOutput() ?? ByteBuffer()
        while let head = output.readBytes(length: FrameHead.length)?.withUnsafeBytes({ FrameHead($0) }) {
            let code = ErrorCode.name(UInt32(output.readBytes(length: head.payload)?.last ?? 0))
            words.append([3: "RST_STREAM \(code)", 4: "SETTINGS", 6: "PING", 7: "GOAWAY \(code)"][head.kind] ?? "?")
        }
        let outcome = (observer.outcome ?? "open").split(separator: " ").prefix(2).joined(separator: " ")
        guard session.isOver else { return (words + [outcome]).joined(separator: " ") }
        #expect(outcome == "failed: unavailable")
        return words.joined(separator: " ")
    }

    @Test func eachRuleHasItsReaction() {
        for row in Self.table { #expect(reaction(to: Self.bytes(row.frames)) == row.reaction, "\(row.rule)") }
    }

    /// 3.4
    @Test func aServerBeginsWithItsSettings() {
        let others = [Self.bytes([Self.frame(.ping, 0, 0, Self.ping)]), Array("HTTP/1.1 400 Bad Request\r\n".utf8)]
        for bytes in others { #expect(reaction(to: bytes, after: []) == "GOAWAY PROTOCOL_ERROR") }
    }

    /// The table's frames in any order, on any stream, mutated and in any pieces, to observers that pause and cancel. Nothing
    /// traps, and each call ends once. `FUZZ_ROUNDS` makes it longer.
    @Test(arguments: 0..<8 as Range<UInt64>)
    func whateverComesEndsEachCallOnce(_ seed: UInt64) {
        var random = SplitMix64(seed: seed)
        func below(_ bound: Int) -> Int { Int.random(in: 0..<bound, using: &random) }
        let rows = Self.table.filter { $0.frames.allSatisfy { $0.payload.count < 100 } }
        let mild = rows.filter { !$0.reaction.hasPrefix("GOAWAY") }
        for _ in 0..<(ProcessInfo.processInfo.environment["FUZZ_ROUNDS"].flatMap { Int($0) } ?? 300) {
            let observers = (0..<4).map { _ in Observer() }
            let (session, calls) = session(observers)
            var cancelled: Set<Int> = []
            for observer in observers {
                observer.whenReceived = { [unowned session] in
                    let other = below(8)
                    if other < 4 { session.pause(calls[other]) }
                }
            }
            var frames = [Self.settings]
            for _ in 0..<1 + below(6) {
                let (row, stream) = (
                    below(5) == 0 ? rows[below(rows.count)] : mild[below(mild.count)], 1 + 2 * below(4)
                )
                frames += row.frames.map {
                    Frame(
                        kind: $0.kind, flags: $0.flags, stream: $0.stream == 1 ? UInt32(stream) : $0.stream,
                        payload: $0.payload)
                }
            }
            var rest = Self.bytes(frames)[...]
            for _ in 0..<below(4) { rest[below(rest.count)] = UInt8(below(256)) }
            while !rest.isEmpty {
                let length = 1 + below(rest.count)
                session.receive(ByteBuffer(bytes: rest.prefix(length)))
                rest = rest.dropFirst(length)
                let other = below(20)
                if other < 4 { session.resume(calls[other]) }
                if other > 15, cancelled.insert(other - 16).inserted { session.cancel(calls[other - 16]) }
            }
            session.lost(EtcdError(.unavailable, "lost"))
            for observer in observers { observer.whenReceived = nil }
            calls.forEach(session.resume)
            #expect(observers.indices.allSatisfy { observers[$0].outcome != nil || cancelled.contains($0) })
            #expect(session.callCount == 0)
        }
    }
}
