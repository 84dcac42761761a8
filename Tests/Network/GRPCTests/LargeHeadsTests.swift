import TestSupport
import Testing

@testable import EtcdRPC

/// Heads of many frames, and strings that nghttp2 would end the connection over.
@Suite struct LargeHeadsTests {
    private static let enhanceYourCalm: UInt32 = 0xB

    /// Writes heads as a client with a table of recent fields does (RFC 7541), choosing the forms by chance.
    private struct Encoder {
        private static let staticCount = 61
        private static let tableSize = 4096
        private var table: [(name: String, value: String)] = []
        var random: SplitMix64

        init(seed: UInt64) { random = SplitMix64(seed: seed) }

        private static func size(_ field: (name: String, value: String)) -> Int {
            field.name.utf8.count + field.value.utf8.count + 32
        }

        private static func number(_ value: Int, bits: Int, _ form: UInt8) -> [UInt8] {
            let limit = 1 << bits - 1
            guard value >= limit else { return [form | UInt8(value)] }
            var bytes = [form | UInt8(limit)]
            var rest = value - limit
            while rest >= 128 {
                bytes.append(UInt8(rest & 127 | 128))
                rest >>= 7
            }
            return bytes + [UInt8(rest)]
        }

        private static func string(_ text: String) -> [UInt8] { number(text.utf8.count, bits: 7, 0) + Array(text.utf8) }

        mutating func encode(_ name: String, _ value: String) -> [UInt8] {
            if let place = table.firstIndex(where: { $0 == (name, value) }) {
                return Self.number(Self.staticCount + 1 + place, bits: 7, 0x80)
            }
            let place = table.firstIndex { $0.name == name }.map { Self.staticCount + 1 + $0 }
            let isIndexed = Bool.random(using: &random)
            let form: (bits: Int, byte: UInt8) = isIndexed ? (6, 0x40) : (4, Bool.random(using: &random) ? 0x10 : 0)
            let bytes =
                Self.number(place ?? 0, bits: form.bits, form.byte) + (place == nil ? Self.string(name) : [])
                + Self.string(value)
            if isIndexed {
                table.insert((name, value), at: 0)
                while table.reduce(0, { $0 + Self.size($1) }) > Self.tableSize { table.removeLast() }
            }
            return bytes
        }
    }

    /// The head's frames, cut by chance, the first perhaps with padding and a priority.
    private static func frames(_ block: [UInt8], stream: UInt32, _ random: inout SplitMix64) -> [Frame] {
        var rest = block[...]
        var frames: [Frame] = []
        repeat {
            let most = min(rest.count, 16_000)
            let count = Int.random(in: 0..<4, using: &random) == 0 ? Int.random(in: 0...most, using: &random) : most
            var frame = Frame(frames.isEmpty ? .headers : .continuation, stream: stream, Array(rest.prefix(count)))
            rest = rest.dropFirst(count)
            if rest.isEmpty { frame.flags |= Frame.endHeaders }
            if frames.isEmpty {
                let padding = UInt8.random(in: 0...200, using: &random)
                if Bool.random(using: &random) {
                    frame.flags |= 0x20
                    frame.payload.insert(contentsOf: [0, 0, 0, 0, 7], at: 0)
                }
                if Bool.random(using: &random) {
                    frame.flags |= 8
                    frame.payload = [padding] + frame.payload + [UInt8](repeating: 0, count: Int(padding))
                }
            }
            frames.append(frame)
        } while !rest.isEmpty
        return frames
    }

    /// A call whose head is too large fails alone; all others are read as they were sent, whatever the heads before them left in
    /// the table.
    @Test(arguments: UInt64(1)...30) func aHeadThatIsTooLargeCostsItsCallAlone(seed: UInt64) throws {
        let client = try RawClient(
            methods: [
                "/t.T/Fields": .unary { call, _ in
                    let values = (0..<8).flatMap { call.metadata.all("x-\($0)") }
                    call.respond(values.reduce(into: []) { $0 += $1.count < 100 ? $1 : Array(String($1.count).utf8) })
                }
            ]
        )
        try client.open()
        _ = try client.readFrames()
        var encoder = Encoder(seed: seed)
        var random = SplitMix64(seed: seed &+ 1000)
        for index in 0..<12 {
            let stream = UInt32(2 * index + 1)
            let fixed = [
                (":method", "POST"), (":scheme", "http"), (":path", "/t.T/Fields"), (":authority", "raw"),
                ("content-type", "application/grpc"),
            ]
            var block = fixed.flatMap { encoder.encode($0.0, $0.1) }
            var total = fixed.reduce(0) { $0 + $1.0.utf8.count + $1.1.utf8.count + 32 }
            var expected = ""
            for name in 0..<Int.random(in: 0...8, using: &random) {
                let lengths = [3, 3, 3, 50, 4_000, 20_000, 65_537, 150_000]
                let length = lengths.randomElement(using: &random) ?? 3
                let letter = ["a", "b"].randomElement(using: &random) ?? "a"
                let value = String(repeating: letter, count: length)
                block += encoder.encode("x-\(name)", value)
                total += length + 3 + 32
                expected += length < 100 ? value : String(length)
            }
            var bytes = Self.frames(block, stream: stream, &random).flatMap(\.bytes)
            bytes += Frame(.data, flags: Frame.endStream, stream: stream, [0, 0, 0, 0, 0]).bytes
            while !bytes.isEmpty {
                let count = min(bytes.count, [1, 8, 9, 100, 5_000, 70_000].randomElement(using: &random) ?? 1)
                try client.write(Array(bytes.prefix(count)))
                bytes.removeFirst(count)
            }
            let answer = try client.readFrames().filter { $0.stream == stream }
            if total > 64 << 10 {
                let reset = answer.first { $0.kind == Frame.Kind.reset.rawValue }
                #expect(reset?.code == Self.enhanceYourCalm, "seed \(seed), call \(index)")
            } else {
                let data = answer.first { $0.kind == Frame.Kind.data.rawValue }
                #expect(data.map { String(decoding: $0.payload.dropFirst(5), as: UTF8.self) } == expected)
            }
            try #require(client.channel.isActive, "seed \(seed), call \(index)")
        }
    }

    /// What never ends is not read to its end.
    @Test func aHeadBeyondAllMeasureEndsTheConnection() throws {
        let reason = Box("")
        var observer = ServerObserver()
        observer.connectionRejected = { reason.value = $1 }
        let client = try RawClient(observer: observer)
        try client.open()
        var frame = Frame.headers([("x", String(repeating: "a", count: 16_000))], stream: 1)
        frame.flags = 0
        var sent = 0
        while client.channel.isActive, sent < 2 << 20 {
            try client.write(frame)
            frame = Frame(.continuation, stream: 1, Array(frame.payload))
            sent += 16_000
        }
        #expect(!client.channel.isActive && sent <= LargeHeads.largestHead + 32_000)
        #expect(reason.value.contains("headers are too large"))
    }

    /// Frames of others within a head are against the protocol, and nothing is lost in silence.
    @Test func aHeadIsNotInterrupted() throws {
        let client = try RawClient()
        try client.open()
        _ = try client.readFrames()
        var frame = Frame.call("/t.T/Fields", stream: 1)
        frame.flags = 0
        try client.write(frame)
        try client.write(Frame(.ping, [UInt8](repeating: 0, count: 8)))
        #expect(try client.frames(.goAway).first?.code == 1)
    }
}
