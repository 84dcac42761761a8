import NIOCore
import TestSupport
import Testing

@testable import EtcdRPC

/// The same requests over HTTP/1.1, HTTP/2 and WebSockets, in random pieces: the answers are the same.
@Suite struct WireFormsTests {
    /// Answers each line of a request with a line, as long as the request says.
    private final class Lines: HTTPStreamHandler {
        private let call: HTTPCall
        private var line: [UInt8] = []

        init(_ call: HTTPCall) {
            self.call = call
            call.begin(status: 200, headers: [("content-type", "text/plain")])
        }

        func received(_ bytes: [UInt8]) {
            for byte in bytes {
                guard byte == UInt8(ascii: "\n") else {
                    line.append(byte)
                    continue
                }
                call.write(Array(WireFormsTests.answer(to: String(decoding: line, as: UTF8.self)).utf8) + [byte])
                line = []
            }
        }

        func ended() { call.end() }
        func writable() {}
        func cancelled() {}
    }

    private static func answer(to line: String) -> String {
        let count = Int(line.prefix { $0 != " " }) ?? 0
        return line.prefix(40) + String(repeating: "x", count: count)
    }

    private static let handlers = HTTPHandlers(
        answer: { $0.respond(HTTPResponse(status: 404)) }, stream: { Lines($0) },
        webSocket: { request in
            var request = request
            request.method = "POST"
            return request
        })

    private struct Pieces {
        var random: SplitMix64

        init(seed: UInt64) { random = SplitMix64(seed: seed) }

        /// Cuts at random places, most of the time in few pieces.
        mutating func cut(_ bytes: [UInt8], most: Int = .max) -> [[UInt8]] {
            var pieces: [[UInt8]] = []
            var rest = bytes[...]
            let usual = [1, 7, 100, 5_000, 100_000].randomElement(using: &random) ?? 1
            // A byte at a time only where there are few.
            let floor = max(1, bytes.count / 200)
            while !rest.isEmpty {
                let count = min(rest.count, most, max(floor, Int.random(in: 1...usual, using: &random)))
                pieces.append(Array(rest.prefix(count)))
                rest = rest.dropFirst(count)
            }
            return pieces
        }

        mutating func requests() -> [[String]] {
            (0..<3).map { _ in
                (0..<Int.random(in: 1...4, using: &random)).map { _ in
                    let answer = chance(20) ? 1_200_000 : [0, 1, 200, 70_000].randomElement(using: &random) ?? 0
                    let more = [0, 5, 300, 20_000].randomElement(using: &random) ?? 0
                    return "\(answer) " + String(repeating: "q", count: more)
                }
            }
        }

        mutating func chance(_ one: Int) -> Bool { Int.random(in: 0..<one, using: &random) == 0 }
    }

    private func makeClient() throws -> RawClient { try RawClient(endpoint: Server.Endpoint(http: Self.handlers)) }

    private func send(_ bytes: [UInt8], to client: RawClient, _ pieces: inout Pieces) throws -> [UInt8] {
        var answer: [UInt8] = []
        for piece in pieces.cut(bytes) {
            try client.write(piece)
            answer += try client.readBytes()
        }
        return answer
    }

    /// Each line of the answer is a chunk.
    private func overHTTP1(_ lines: [String], _ client: RawClient, _ pieces: inout Pieces) throws -> [String] {
        let body = Array((lines.joined(separator: "\n") + "\n").utf8)
        var request = "POST /lines HTTP/1.1\r\nhost: a\r\n"
        if pieces.chance(2) { request += "connection: upgrade\r\nupgrade: h2c\r\n" }
        var bytes: [UInt8]
        if pieces.chance(2) {
            bytes = Array((request + "content-length: \(body.count)\r\n\r\n").utf8) + body
        } else {
            bytes = Array((request + "transfer-encoding: chunked\r\n\r\n").utf8)
            for chunk in pieces.cut(body) {
                bytes += Array((String(chunk.count, radix: 16) + "\r\n").utf8) + chunk + Array("\r\n".utf8)
            }
            bytes += Array("0\r\n\r\n".utf8)
        }
        var answer = try send(bytes, to: client, &pieces)[...]
        func take(_ end: String) throws -> String {
            let end = Array(end.utf8)
            let place = try #require(answer.firstRange(of: end))
            defer { answer = answer[place.upperBound...] }
            return String(decoding: answer[..<place.lowerBound], as: UTF8.self)
        }
        #expect(try take("\r\n\r\n").hasPrefix("HTTP/1.1 200 "))
        var chunks: [String] = []
        while true {
            let count = try #require(Int(try take("\r\n"), radix: 16))
            chunks.append(String(decoding: answer.prefix(count), as: UTF8.self))
            answer = answer.dropFirst(count + 2)
            if count == 0 { break }
        }
        #expect(answer.isEmpty)
        return chunks.dropLast().map { String($0.dropLast()) }
    }

    private func overHTTP2(
        _ lines: [String], stream: UInt32, _ client: RawClient, _ pieces: inout Pieces
    ) throws -> [String] {
        let fields = [(":method", "POST"), (":scheme", "http"), (":path", "/lines"), (":authority", "a")]
        var bytes = Frame.headers(fields, stream: stream).bytes
        for piece in pieces.cut(Array((lines.joined(separator: "\n") + "\n").utf8), most: 16_000) {
            let padding = pieces.chance(3) ? [UInt8](repeating: 0, count: 100) : []
            let payload = padding.isEmpty ? piece : [UInt8(padding.count)] + piece + padding
            bytes += Frame(.data, flags: padding.isEmpty ? 0 : 8, stream: stream, payload).bytes
            if pieces.chance(20) { bytes += Frame(.windowUpdate, [0, 1, 0, 0]).bytes }
        }
        bytes += Frame(.data, flags: Frame.endStream, stream: stream).bytes
        var answer = try send(bytes, to: client, &pieces)
        var body: [UInt8] = []
        while answer.count >= 9 {
            let length = Int(answer[0]) << 16 | Int(answer[1]) << 8 | Int(answer[2])
            if answer[3] == Frame.Kind.data.rawValue { body += answer[9..<9 + length] }
            answer = Array(answer[(9 + length)...])
        }
        #expect(body.last == UInt8(ascii: "\n"))
        return String(decoding: body.dropLast(), as: UTF8.self).split(separator: "\n").map(String.init)
    }

    /// Each line is a message, and each message of the answer one frame.
    private func overWebSocket(_ lines: [String], _ client: RawClient, _ pieces: inout Pieces) throws -> [String] {
        var bytes: [UInt8] = []
        func add(_ opcode: UInt8, _ payload: [UInt8], isLast: Bool) {
            let mask: [UInt8] = [1, 2, 3, 4]
            bytes += [(isLast ? 0x80 : 0) | opcode, 0x80 | 127]
            bytes += (0..<8).map { UInt8(truncatingIfNeeded: payload.count >> (56 - 8 * $0)) } + mask
            bytes += payload.enumerated().map { $1 ^ mask[$0 % 4] }
        }
        for line in lines {
            let fragments = pieces.cut(Array(line.utf8))
            for (number, fragment) in fragments.enumerated() {
                if pieces.chance(10) { add(9, [7], isLast: true) }
                add(number == 0 ? 1 : 0, fragment, isLast: number == fragments.count - 1)
            }
        }
        var answer = try send(bytes, to: client, &pieces)[...]
        var messages: [String] = []
        while let first = answer.popFirst() {
            var count = Int(answer.removeFirst())
            if count >= 126 {
                let size = count == 126 ? 2 : 8
                count = answer.prefix(size).reduce(0) { $0 << 8 | Int($1) }
                answer = answer.dropFirst(size)
            }
            // Answers to pings may come between messages.
            #expect(first == 0x81 || first == 0x8A)
            if first == 0x81 { messages.append(String(decoding: answer.prefix(count), as: UTF8.self)) }
            answer = answer.dropFirst(count)
        }
        return messages
    }

    @Test(arguments: UInt64(1)...20) func answersAreAlikeHoweverTheRequestComes(seed: UInt64) throws {
        var pieces = Pieces(seed: seed)
        let http1 = try makeClient()
        let http2 = try makeClient()
        try http2.write(RawClient.preface)
        // Windows that take all.
        try http2.write(Frame(.settings, [0, 4, 0x7F, 0xFF, 0xFF, 0xFF]))
        try http2.write(Frame(.windowUpdate, [0x7F, 0, 0, 0]))
        let socket = try makeClient()
        let upgrade =
            "GET /lines HTTP/1.1\r\nhost: a\r\nconnection: upgrade\r\nupgrade: websocket\r\nsec-websocket-version: 13\r\n"
            + "sec-websocket-key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n"
        let switched = try send(Array(upgrade.utf8), to: socket, &pieces)
        #expect(String(decoding: switched, as: UTF8.self).hasPrefix("HTTP/1.1 101 "))
        for (number, lines) in pieces.requests().enumerated() {
            let expected = lines.map(Self.answer)
            #expect(try overHTTP1(lines, http1, &pieces) == expected, "seed \(seed), HTTP/1.1")
            #expect(
                try overHTTP2(lines, stream: UInt32(2 * number + 1), http2, &pieces) == expected, "seed \(seed), HTTP/2"
            )
            #expect(try overWebSocket(lines, socket, &pieces) == expected, "seed \(seed), WebSocket")
        }
    }
}
