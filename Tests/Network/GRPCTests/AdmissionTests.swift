import NIOCore
import NIOEmbedded
import Synchronization
import Testing

@testable import EtcdRPC

/// Requests and responses that do not fit their memory wait for it.
@Suite struct AdmissionTests {
    private let calls = Box<[UnaryCall]>([])
    private let ended = Box<[Status.Code]>([])

    /// A connection whose calls of `Later` wait for the test, and whose calls of `Read` wait for 400 kB of `responses`.
    private func connect(
        _ requests: RequestMemory = RequestMemory(limit: .max),
        _ responses: ResponseMemory = ResponseMemory(limit: .max)
    ) throws -> Wire {
        let calls = self.calls
        let wire = try Wire(
            methods: [
                "/t.T/Later": .unary { call, _ in calls.value.append(call) },
                "/t.T/Now": .unary { call, _ in call.respond([]) },
                "/t.T/Read": .unary { call, _ in
                    call.wait(for: 400_000, of: responses.budget) { claim in
                        withExtendedLifetime(claim) { call.respond([UInt8](repeating: 1, count: 400_000)) }
                    }
                },
            ],
            server: { ($0.requestMemory, $0.responseMemory) = (requests, responses) })
        try wire.run()
        return wire
    }

    private func call(_ method: String, bytes: Int = 1, times: Int = 1, on wire: Wire) throws {
        for _ in 0..<times {
            wire.client.unary("/t.T/" + method, [UInt8](repeating: 1, count: bytes)) { [ended] result in
                if case .failure(let status) = result {
                    ended.value.append(status.code)
                } else {
                    ended.value.append(.ok)
                }
            }
        }
        try wire.run()
    }

    /// Answers the waiting calls until no more come. Returns how many waited together at most.
    @discardableResult
    private func answerAll(_ wires: Wire...) throws -> Int {
        var most = 0
        while !calls.value.isEmpty {
            let batch = calls.value
            calls.value = []
            most = max(most, batch.count)
            for call in batch { call.respond([]) }
            for wire in wires { try wire.run() }
        }
        return most
    }

    private static func announce(_ length: UInt32, stream: UInt32, on client: RawClient) throws {
        try client.write(Frame.call("/t.T/Later", stream: stream))
        try client.write(Frame(.data, stream: stream, [0] + Frame.word(length)))
    }

    private func connectRaw(_ memory: RequestMemory) throws -> RawClient {
        let later = Method.unary { [calls] call, _ in calls.value.append(call) }
        let client = try RawClient(methods: ["/t.T/Later": later]) { $0.requestMemory = memory }
        try client.open()
        try client.write(Frame(.settings, flags: Frame.acknowledgement))
        _ = try client.readFrames()
        return client
    }

    @Test func largeRequestsWaitAndSmallOnesPassThem() throws {
        let memory = RequestMemory(limit: 8 << 20, holdsBackFrom: 0)
        let wire = try connect(memory)
        try call("Later", bytes: 1 << 20, times: 24, on: wire)
        #expect(calls.value.count == 4, "one connection gets half")
        try call("Now", on: wire)
        #expect(ended.value == [.ok])
        #expect(try answerAll(wire) == 4)
        #expect(ended.value == Array(repeating: .ok, count: 25))
        #expect(memory.used == 0)
    }

    @Test func aFloodOnOneConnectionLeavesRoomForAnother() throws {
        let memory = RequestMemory(limit: 8 << 20, holdsBackFrom: 0)
        let (flood, other) = (try connect(memory), try connect(memory))
        try call("Later", bytes: 1 << 20, times: 12, on: flood)
        try call("Now", bytes: 1 << 20, on: other)
        #expect(ended.value == [.ok])
        try answerAll(flood)
    }

    /// The window of a granted message opens at its prefix, in one step. A message that fits the first window needs none.
    @Test(arguments: [(100_000, []), (2_000_000, [2_000_005])] as [(UInt32, [UInt32])])
    func aQuietServerAddsNoRoundTrips(length: UInt32, updates: [UInt32]) throws {
        let client = try connectRaw(RequestMemory(limit: 8 << 20, holdsBackFrom: 0))
        try Self.announce(length, stream: 1, on: client)
        #expect(try client.readFrames() == updates.map { Frame(.windowUpdate, stream: 1, Frame.word($0)) })
    }

    /// A distant client sends one window in each round trip. Messages that wait for memory add nothing to it.
    @Test(arguments: [(256, 28), (16, 8), (4, 0)])
    func theConnectionsWindowGrowsWithItsGrants(limit: Int, growth: Int) throws {
        let client = try connectRaw(RequestMemory(limit: limit << 20, holdsBackFrom: 0))
        for number in 0..<50 as Range<UInt32> { try Self.announce(1 << 20, stream: 2 * number + 1, on: client) }
        let updates = try client.frames(.windowUpdate).filter { $0.stream == 0 }
        #expect(updates == Array(repeating: Frame(.windowUpdate, stream: 0, Frame.word(4 << 20)), count: growth / 4))
    }

    @Test func burstsPassAWindowThatGrowsAndShrinks() throws {
        let wire = try connect()
        for times in [40, 3, 9, 40, 1] { try call("Now", bytes: 1 << 20, times: times, on: wire) }
        #expect(ended.value == Array(repeating: .ok, count: 93))
    }

    @Test func windowsAreNarrowWhileRequestsWait() throws {
        let client = try connectRaw(RequestMemory(limit: 1 << 20, holdsBackFrom: 0))
        func initialWindows() throws -> [[UInt8]] { try client.frames(.settings).map { Array($0.payload.suffix(4)) } }
        try Self.announce(1 << 20, stream: 1, on: client)
        try Self.announce(1 << 20, stream: 3, on: client)
        #expect(try initialWindows() == [Frame.word(8197)])
        for stream in [3, 1] as [UInt32] { try client.write(Frame(.reset, stream: stream, Frame.word(8))) }
        try Self.announce(1 << 20, stream: 5, on: client)
        #expect(try initialWindows() == [Frame.word(256 << 10)])
    }

    @Test func aClientThatSendsNothingLosesItsGrantToThoseWhoWait() throws {
        let memory = RequestMemory(limit: 1 << 20, holdsBackFrom: 0)
        let silent = try connectRaw(memory)
        try Self.announce(2_000_000, stream: 1, on: silent)
        silent.loop.advanceTime(by: .seconds(60))
        #expect(memory.used == 2_000_000, "nobody waits")
        let wire = try connect(memory)
        try call("Now", bytes: 500_000, on: wire)
        #expect(ended.value.isEmpty)
        silent.loop.advanceTime(by: .seconds(1))
        try wire.run()
        #expect(ended.value == [.ok])
        #expect(try silent.frames(.headers).isEmpty, "its call goes on")
    }

    @Test func grantsThatAreNotUsedHoldUpNobody() throws {
        let memory = RequestMemory(limit: 1 << 20)
        let silent = try connectRaw(memory)
        for stream in stride(from: UInt32(1), to: 20, by: 2) { try Self.announce(1 << 20, stream: stream, on: silent) }
        try call("Now", bytes: 600_000, on: try connect(memory))
        #expect(ended.value == [.ok])
    }

    @Test func requestsAreHeldBackOnceTheyHaveFilledHalfOfTheBacklog() throws {
        let memory = RequestMemory(limit: 16 << 20)
        let wire = try connect(memory)
        try call("Later", bytes: 1 << 20, times: 40, on: wire)
        #expect(memory.backlog.used >= memory.limit && calls.value.count < 30 && ended.value.isEmpty)
        try answerAll(wire)
        #expect(ended.value == Array(repeating: .ok, count: 40))
        #expect(memory.used == 0)
    }

    /// Chunks of many requests in turns, where one without a window blocks all that follow it.
    @Test func aProxyThatReadsInOrderGetsMoreGrantsEachSecond() throws {
        let memory = RequestMemory(limit: 8 << 20, holdsBackFrom: 1 << 20, processMemory: 256 << 20)
        let (client, chunk) = (try connectRaw(memory), [UInt8](repeating: 1, count: 4_000))
        let streams = Array(stride(from: UInt32(1), to: 40, by: 2))
        var (credit, seconds) = ([UInt32: Int](), 0)
        for stream in streams { try Self.announce(400_000, stream: stream, on: client) }
        try client.write(Frame(.settings, flags: Frame.acknowledgement))
        func isOpen(_ stream: UInt32) throws -> Bool {
            for update in try client.frames(.windowUpdate) {
                credit[update.stream, default: 0] += update.payload.reduce(0) { $0 << 8 | Int($1) }
            }
            return RequestMemory.smallMessage + credit[stream, default: 0] >= chunk.count
        }
        for stream in repeatElement(streams, count: 100).joined() {
            while try !isOpen(stream) {
                seconds += 1
                try #require(seconds <= 2)
                client.loop.advanceTime(by: .seconds(1))
            }
            credit[stream, default: 0] -= chunk.count
            try client.write(Frame(.data, stream: stream, chunk))
        }
        #expect(seconds > 0 && calls.value.count == streams.count)
    }

    /// With room to park it, and without.
    @Test(arguments: [(8 << 20, true), (0, false)])
    func aSlowUploadMakesRoomUntilItIsWhole(processMemory: Int, passes: Bool) throws {
        let memory = RequestMemory(limit: 1 << 20, holdsBackFrom: 0, processMemory: processMemory)
        let (slow, fast) = (try connectRaw(memory), try connect(memory))
        try Self.announce(1_200_000, stream: 1, on: slow)
        try call("Now", bytes: 500_000, on: fast)
        #expect(ended.value.isEmpty)
        slow.loop.advanceTime(by: .seconds(1))
        try fast.run()
        #expect(ended.value == (passes ? [.ok] : []))
        for _ in 0..<100 { try slow.write(Frame(.data, stream: 1, [UInt8](repeating: 1, count: 12_000))) }
        #expect(memory.granted.used == 1_200_000 && memory.parked.used == 0)
        try answerAll(fast)
        #expect(ended.value == [.ok] && memory.used == 0)
    }

    @Test func aRequestBehindUnusedGrantsTakesFewRoundTrips() throws {
        let memory = RequestMemory(limit: 1 << 20)
        let (silent, client) = (try connectRaw(memory), try connectRaw(memory))
        try Self.announce(2_000_000, stream: 1, on: silent)
        try Self.announce(1_000_000, stream: 1, on: client)
        try client.write(Frame(.settings, flags: Frame.acknowledgement))
        var (sent, allowed) = (0, RequestMemory.smallMessage)
        for _ in 0..<18 {
            while sent + 1_000 <= min(allowed, 1_000_000) {
                try client.write(Frame(.data, stream: 1, [UInt8](repeating: 1, count: 1_000)))
                sent += 1_000
            }
            for update in try client.frames(.windowUpdate) where update.stream == 1 {
                allowed += update.payload.reduce(0) { $0 << 8 | Int($1) }
            }
        }
        #expect(calls.value.count == 1)
    }

    @Test func compressedRequestsPassUnusedGrantsWhileTheBacklogHasRoom() throws {
        let client = try connectRaw(RequestMemory(limit: 1 << 20))
        try Self.announce(2_000_000, stream: 1, on: client)
        let packed = Gzip.compress([UInt8](repeating: 1, count: 600_000))
        for stream in [3, 5, 7] as [UInt32] {
            try client.write(Frame.call("/t.T/Later", stream: stream, [("grpc-encoding", "gzip")]))
            let message = [1] + Frame.word(UInt32(packed.count)) + packed
            try client.write(Frame(.data, flags: Frame.endStream, stream: stream, message))
        }
        #expect(try calls.value.count == 2 && client.frames(.headers).isEmpty)
    }

    @Test(arguments: [(70_000, true), (1_000, false)])
    func aSlowBodyOverHTTP1IsCutOnlyIfItTrickles(chunk: Int, staysOpen: Bool) throws {
        let client = try RawClient({ $0.idleTimeout = .seconds(10) }, http: { $0.respond(HTTPResponse(status: 200)) })
        try client.write(Array("POST /a HTTP/1.1\r\nhost: a\r\ncontent-length: 500000\r\n\r\n".utf8))
        for _ in 0..<5 where client.channel.isActive {
            try client.write([UInt8](repeating: 1, count: chunk))
            client.loop.advanceTime(by: .seconds(10))
        }
        #expect(client.channel.isActive == staysOpen)
    }

    @Test func firstWindowsThatExceedTheGrantsManyTimesAreNotRefused() throws {
        let memory = RequestMemory(limit: 1 << 20, holdsBackFrom: 1 << 20, processMemory: 256 << 20)
        let wires = try (0..<40).map { _ in try connect(memory) }
        for wire in wires { try call("Later", bytes: 200_000, on: wire) }
        #expect(calls.value.count == 40 && ended.value.isEmpty)
    }

    @Test(arguments: [(1, 512), (24, 6_144)])
    func theBacklogMayTakeAQuarterOfTheMemory(gibibytes: Int, mebibytes: Int) {
        #expect(RequestMemory(processMemory: gibibytes << 30).backlog.limit == mebibytes << 20)
    }

    @Test func aSilentStreamLosesItsGrantToOneOnItsOwnConnection() throws {
        let memory = RequestMemory(limit: 1 << 20, holdsBackFrom: 0)
        let client = try connectRaw(memory)
        try Self.announce(1 << 20, stream: 1, on: client)
        try Self.announce(500_000, stream: 3, on: client)
        client.loop.advanceTime(by: .seconds(Int64(IncomingMessage.stallSeconds + 1)))
        #expect(memory.granted.used == 500_000)
    }

    @Test func aRequestLeavesTheQueueAtItsDeadline() throws {
        let memory = RequestMemory(limit: 1 << 20, holdsBackFrom: 0)
        let client = try connectRaw(memory)
        try Self.announce(1 << 20, stream: 1, on: client)
        try client.write(Frame.call("/t.T/Later", stream: 3, [("grpc-timeout", "1S")]))
        try client.write(Frame(.data, stream: 3, [0] + Frame.word(1 << 20)))
        client.loop.advanceTime(by: .seconds(2))
        #expect(try client.frames(.headers).map(\.stream) == [3])
        try client.write(Frame(.reset, stream: 1, Frame.word(8)))
        #expect(memory.used == 0)
    }

    /// A write stays in the member's queue when its client gives up, so cancelling must not make room for more.
    @Test func aCancelledCallCountsUntilItsHandlerLetsGo() throws {
        let memory = RequestMemory(limit: 8 << 20, holdsBackFrom: 0)
        let wire = try connect(memory)
        let cancelled = wire.client.unary("/t.T/Later", [UInt8](repeating: 1, count: 1 << 20)) { _ in }
        try wire.run()
        cancelled.cancel()
        try wire.run()
        #expect(memory.used == 1 << 20)
        calls.value = []
        #expect(memory.used == 0)
    }

    @Test func theBacklogBoundsTheNumberOfSmallCalls() throws {
        let memory = RequestMemory(limit: 50 << 10)
        let (flood, other) = (try connect(memory), try connect(memory))
        try call("Later", times: 200, on: flood)
        #expect((100...120).contains(calls.value.count))
        #expect(ended.value == Array(repeating: .resourceExhausted, count: 200 - calls.value.count))
        try call("Now", on: other)
        #expect(ended.value.last == .ok)
        try answerAll(flood)
        #expect(memory.used == 0)
    }

    @Test func aBodyOverHTTP1WaitsInTheSocket() throws {
        let memory = RequestMemory(limit: 40_000, holdsBackFrom: 0)
        let clients = try (0..<3).map { _ in
            try RawClient({ $0.requestMemory = memory }, http: { $0.respond(HTTPResponse(status: 200)) })
        }
        let (socket, half) = (ReadCounter(), [UInt8](repeating: 1, count: 18_000))
        try clients[2].channel.pipeline.syncOperations.addHandler(socket, position: .first)
        for client in clients {
            try client.write(Array("POST /a HTTP/1.1\r\nhost: a\r\ncontent-length: 36000\r\n\r\n".utf8) + half)
        }
        clients[2].channel.read()
        #expect(socket.reads == 0)
        try clients[0].write(half)
        clients[2].loop.run()
        #expect(socket.reads == 1)
        for client in clients.dropFirst() { try client.write(half) }
        for client in clients { #expect(try client.readBytes().starts(with: "HTTP/1.1 200 ".utf8)) }
        #expect(memory.used == 0)
    }

    private final class ReadCounter: ChannelOutboundHandler, @unchecked Sendable {
        typealias OutboundIn = NIOAny
        private(set) var reads = 0
        func read(context: ChannelHandlerContext) { reads += 1 }
    }

    @Test func responsesWaitUntilEarlierOnesAreRead() throws {
        let memory = ResponseMemory(limit: 2_000_000)
        let (slow, other) = (
            try connect(RequestMemory(limit: .max), memory), try connect(RequestMemory(limit: .max), memory)
        )
        slow.serverChannel.isWritable = false
        try call("Read", times: 10, on: slow)
        #expect(memory.used == 3 * 400_005)
        try call("Read", on: other)
        #expect(ended.value == [.ok])
        slow.loop.advanceTime(by: .seconds(60))
        slow.serverChannel.isWritable = true
        slow.serverChannel.pipeline.fireChannelWritabilityChanged()
        try slow.run()
        #expect(ended.value == Array(repeating: .ok, count: 11))
        #expect(memory.used == 0)
    }

    @Test func aClientThatReadsNothingLosesItsConnectionToThoseWhoWait() throws {
        let memory = ResponseMemory(limit: 400_000)
        let (stalled, other) = (
            try connect(RequestMemory(limit: .max), memory), try connect(RequestMemory(limit: .max), memory)
        )
        stalled.serverChannel.isWritable = false
        try call("Read", on: stalled)
        try call("Read", on: other)
        stalled.loop.advanceTime(by: .seconds(Int64(UnreadResponses.stallSeconds)))
        #expect(stalled.serverChannel.isActive && ended.value.isEmpty)
        stalled.loop.advanceTime(by: .seconds(1))
        try other.run()
        #expect(!stalled.serverChannel.isActive && ended.value == [.ok])
    }

    /// The link takes so many microseconds of each second.
    @Test(arguments: [(0, 0), (100_000, 0), (1_000_000, StallDetector.maximumLinkWait)] as [(UInt64, Int)])
    func theTimeOfAFullLinkIsNotHeldAgainstAReader(linkShare: UInt64, excused: Int) {
        let (loop, budget) = (EmbeddedEventLoop(), SharedBudget(limit: 1))
        let claims = [1, 2].map { budget.claim(1, for: $0, user: { 0 }, on: loop) {} }
        let detector = StallDetector(budget, connection: 1, seconds: 5, isSending: false, on: loop)
        var (time, acknowledged, isStalled) = (UInt64(0), UInt64(0), false)
        detector.link = {
            time += linkShare
            return (time, acknowledged)
        }
        detector.start { isStalled = true }
        detector.isHolding = true
        for isFromSendBuffer in [false, true, true, false] {
            if isFromSendBuffer {
                acknowledged += UInt64(StallDetector.progress)
            } else {
                detector.note(moved: StallDetector.progress)
            }
            loop.advanceTime(by: .seconds(Int64(excused + 5)))
        }
        #expect(!isStalled)
        loop.advanceTime(by: .seconds(1))
        #expect(isStalled)
        withExtendedLifetime(claims) { detector.stop() }
    }

    @Test func aFrozenReaderCannotKeepHalfOfTheMemory() throws {
        let (requests, memory) = (RequestMemory(limit: .max), ResponseMemory(limit: 4_000_000))
        let (frozen, other) = (try connect(requests, memory), try connect(requests, memory))
        for wire in [frozen, other] {
            wire.serverChannel.isWritable = false
            try call("Read", times: 10, on: wire)
        }
        #expect(!memory.isUsedUp)
        frozen.loop.advanceTime(by: .seconds(Int64(StallDetector.maximumLinkWait)))
        #expect(frozen.serverChannel.isActive, "it may be a slow link behind a proxy")
        frozen.loop.advanceTime(by: .seconds(Int64(UnreadResponses.stallSeconds + 1)))
        #expect(!frozen.serverChannel.isActive)
    }

    /// Ten bodies fit into the events' own memory.
    @Test(arguments: [(1, 0), (10, 0), (11, 400_000)])
    func aBodyThatManyStreamsSendCountsOnce(bodies: Int, counted: Int) throws {
        let memory = ResponseMemory(limit: 1_000_000)
        let events = (0..<bodies).map { [UInt8](repeating: UInt8($0), count: 400_000) }
        let method = Method.stream { call in
            for event in events { call.send(parts: [[1], event]) }
            return Idle()
        }
        let clients = try (0..<3).map { _ in
            try RawClient(methods: ["/t.T/Watch": method]) {
                ($0.responseMemory, $0.connectionPendingLimit) = (memory, 1_000_000)
            }
        }
        for client in clients {
            try client.open()
            for index in 0..<10 { try client.write(Frame.call("/t.T/Watch", stream: UInt32(2 * index + 1))) }
        }
        #expect(clients.map(\.channel.isActive) == [true, true, true])
        #expect((counted..<counted + 3_000).contains(memory.used))
        for client in clients { client.channel.close(promise: nil) }
        for client in clients { client.loop.run() }
        #expect(memory.used == 0)
    }

    private final class Idle: StreamHandler {
        func received(_ message: [UInt8]) {}
        func halfClosed() {}
        func writable() {}
        func cancelled(_ reason: CancelReason) {}
    }

    @Test(arguments: [true, false])
    func slowSendersKeepTheirGrantsWhileTheLinkIsBusy(sendsAnything: Bool) throws {
        let memory = RequestMemory(limit: 1 << 20, holdsBackFrom: 0)
        let (slow, waiting) = (try connectRaw(memory), try connectRaw(memory))
        try Self.announce(2_000_000, stream: 1, on: slow)
        try Self.announce(500_000, stream: 1, on: waiting)
        for _ in 0..<10 {
            memory.granted.arrived.wrappingAdd(1 << 20, ordering: .relaxed)
            if sendsAnything { try slow.write(Frame(.data, stream: 1, [1])) }
            slow.loop.advanceTime(by: .seconds(1))
        }
        #expect(memory.granted.used == (sendsAnything ? 2_000_000 : 500_000))
        slow.loop.advanceTime(by: .seconds(3))
        #expect(memory.granted.used == 500_000)
    }

    @Test func compressedRequestsWaitForWhatTheyInflateTo() throws {
        let memory = RequestMemory(limit: 1 << 20, holdsBackFrom: 0)
        let client = try connectRaw(memory)
        let packed = Gzip.compress([UInt8](repeating: 1, count: 600_000))
        for stream in stride(from: UInt32(1), to: 20, by: 2) {
            try client.write(Frame.call("/t.T/Later", stream: stream, [("grpc-encoding", "gzip")]))
            let message = [1] + Frame.word(UInt32(packed.count)) + packed
            try client.write(Frame(.data, flags: Frame.endStream, stream: stream, message))
        }
        for _ in 0..<10 {
            try #require(calls.value.count == 1)
            calls.value.removeFirst().respond([])
            client.loop.run()
        }
        #expect(try client.frames(.data).count == 10)
        #expect(memory.used == 0)
    }

    @Test func aBodyOverHTTP2WaitsInFlowControl() throws {
        let memory = RequestMemory(limit: 1 << 20, holdsBackFrom: 0)
        let client = try RawClient({ $0.requestMemory = memory }, http: { $0.respond(HTTPResponse(status: 200)) })
        try client.open()
        let head = [(":method", "POST"), (":scheme", "http"), (":path", "/a"), (":authority", "a")]
        for stream in [1, 3] as [UInt32] {
            try client.write(Frame.headers(head + [("content-length", "600000")], stream: stream))
            try client.write(Frame(.data, stream: stream, [UInt8](repeating: 1, count: 10_000)))
        }
        #expect(memory.granted.used == 600_000 && memory.granted.isWanted(byOthersThan: 0))
        try client.write(Frame(.reset, stream: 1, Frame.word(8)))
        client.loop.run()
        #expect(memory.granted.used == 600_000 && !memory.granted.isWanted(byOthersThan: 0))
        try client.write(Frame(.data, flags: Frame.endStream, stream: 3, []))
        #expect(try client.frames(.headers).map(\.stream) == [3])
        #expect(memory.used == 0)
    }

    @Test func aBodyOfUnknownLengthKeepsOnlyWhatItTakes() throws {
        let (memory, requests) = (RequestMemory(limit: 8 << 20, holdsBackFrom: 0), Box<[HTTPCall]>([]))
        let client = try RawClient({ $0.requestMemory = memory }, http: { requests.value.append($0) })
        let head = "POST /a HTTP/1.1\r\nhost: a\r\ntransfer-encoding: chunked\r\n\r\n2710\r\n"
        try client.write(Array((head + String(repeating: "a", count: 10_000) + "\r\n0\r\n\r\n").utf8))
        #expect(requests.value.count == 1 && memory.used == 10_000)
    }

    /// The stream sends nothing here, like one that is queued behind the others.
    @Test func aResponseIsNotTooSlowWhileItsConnectionIsRead() throws {
        let (wire, isTooSlow) = (try connect(), Box(false))
        try call("Later", on: wire)
        let timeout = ResponseTimeout(wire.loop, .init(chunk: .seconds(60)), link: calls.value[0].followLink()) {
            isTooSlow.value = true
        }
        for _ in 0..<3 {
            try call("Read", on: wire)
            wire.loop.advanceTime(by: .seconds(60))
        }
        #expect(!isTooSlow.value)
        wire.loop.advanceTime(by: .seconds(60))
        #expect(isTooSlow.value)
        timeout.end()
    }

    /// Thousands of callers on one connection time out again and again while a disk is slow.
    @Test(arguments: [(1_000, true), (1, false)] as [(Int64, Bool)])
    func callsThatTimeOutAreNoFloodOfResets(milliseconds: Int64, isLimited: Bool) throws {
        let client = try RawClient(methods: ["/t.T/Later": .unary { _, _ in }]) {
            ($0.resetBurst, $0.limitsClientResets) = (10, isLimited)
        }
        try client.open()
        let streams = stride(from: UInt32(1), to: 100, by: 2)
        for stream in streams { try client.write(Frame.call("/t.T/Later", stream: stream)) }
        client.loop.advanceTime(by: .milliseconds(milliseconds))
        for stream in streams { try client.write(Frame(.reset, stream: stream, Frame.word(8))) }
        #expect(client.channel.isActive)
    }
}
