import Testing

@testable import EtcdRPC

/// Requests beyond the window of their stream wait with their clients until they are admitted.
@Suite struct LargeRequestsTests {
    private static let length = 2 << 20
    private static let window = Int(Server.Configuration().streamWindow)
    /// How many are admitted at a time.
    private static let places = LargeRequests.room / length

    private let client: RawClient
    private let calls = Box<[(call: UnaryCall, length: Int)]>([])

    init() throws {
        client = try RawClient(methods: ["/t.T/Keep": .unary { [calls] in calls.value.append(($0, $1.count)) }])
        try client.open()
        try client.write(Frame(.settings, flags: Frame.acknowledgement))
    }

    private func stream(_ number: Int) -> UInt32 { UInt32(2 * number + 1) }

    private func send(_ count: Int, on number: Int) throws {
        for start in stride(from: 0, to: count, by: 16_384) {
            try client.write(
                Frame(.data, stream: stream(number), Array(repeating: 1, count: min(16_384, count - start))))
        }
    }

    /// Begins calls, and sends `count` bytes of each, or all that its window allows.
    private func begin(_ numbers: Range<Int>, count: Int = Self.window - 5) throws {
        for number in numbers {
            try client.write(Frame.call("/t.T/Keep", stream: stream(number)))
            try client.write(Frame(.data, stream: stream(number), [0] + Frame.word(UInt32(Self.length))))
            try send(count, on: number)
        }
    }

    /// The calls whose windows were opened since the last time, each for all of its request.
    private func opened() throws -> [Int] {
        var windows: [Int: Int] = [:]
        for frame in try client.frames(.windowUpdate) where frame.stream != 0 {
            windows[Int(frame.stream / 2), default: Self.window] += Int(frame.code ?? 0)
        }
        #expect(windows.values.allSatisfy { $0 >= Self.length + 5 })
        return windows.keys.sorted()
    }

    @Test func theNextIsAdmittedWhenACallEnds() throws {
        try begin(0..<Self.places + 3)
        #expect(try opened() == Array(0..<Self.places))
        try send(Self.length - Self.window + 5, on: 0)
        #expect(calls.value.map(\.length) == [Self.length])
        let updates = try client.frames(.windowUpdate)
        #expect(updates.allSatisfy { $0.stream <= 1 }, "a request takes room until it has its response")
        calls.value[0].call.respond([])
        #expect(try opened() == [Self.places])
        try client.write(Frame(.reset, stream: stream(Self.places + 1), Frame.word(8)))
        #expect(try opened() == [], "one that waited leaves no room")
        try client.write(Frame(.reset, stream: stream(1), Frame.word(8)))
        #expect(try opened() == [Self.places + 2])
    }

    @Test func stalledClientsHoldUpOnlyLargeRequestsAndNotForLong() throws {
        try begin(0..<Self.places + 1)
        #expect(try opened() == Array(0..<Self.places))
        try client.write(Frame.call("/t.T/Keep", stream: 101))
        try client.write(Frame(.data, stream: 101, [0] + Frame.word(200_000)))
        try send(200_000, on: 50)
        #expect(calls.value.map(\.length) == [200_000])
        _ = try client.readFrames()
        client.loop.advanceTime(by: LargeRequests.longestStay)
        #expect(try opened() == [Self.places])
    }

    @Test func anAnnouncementAloneTakesNoRoom() throws {
        try begin(0..<2 * Self.places, count: 100)
        try begin(20..<21)
        #expect(try opened() == [20])
    }
}
