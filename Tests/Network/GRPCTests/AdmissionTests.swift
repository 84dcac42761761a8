import EtcdBudget
import NIOCore
import NIOEmbedded
import Testing

@testable import EtcdRPC

/// Requests and responses that do not fit their memory wait for it.
@Suite struct AdmissionTests {
    private let calls = Box<[UnaryCall]>([])
    private let ended = Box<[Status.Code]>([])
    /// From when a client stops until it has stalled for certain.
    private static let stallTime = TimeAmount.seconds(Int64(HolderProgress.stallSeconds + 1))

    private static func policy(_ rule: LoadRule, isOn: Bool) -> LoadPolicy {
        LoadPolicy(rules: LoadRules(without: isOn ? [] : [rule]))
    }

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

    @Test(arguments: [true, false]) func largeRequestsWaitAndSmallOnesPassThem(isOn: Bool) throws {
        let policy = Self.policy(.requestMemory, isOn: isOn)
        let memory = RequestMemory(limit: 8 << 20, policy)
        let wire = try connect(memory)
        try call("Later", bytes: 1 << 20, times: 24, on: wire)
        #expect((policy.ledger.used(of: .requests) <= 2 * memory.limit) == isOn)
        #expect(policy.ledger.times(.requestMemory) == (isOn ? 20 : 0), "one connection gets half")
        try call("Now", on: wire)
        #expect(ended.value == [.ok])
        try answerAll(wire)
        #expect(ended.value == Array(repeating: .ok, count: 25))
        #expect(policy.ledger.used(of: .requests) == 0)
    }

    @Test func aFloodOnOneConnectionLeavesRoomForAnother() throws {
        let memory = RequestMemory(limit: 8 << 20)
        let (flood, other) = (try connect(memory), try connect(memory))
        try call("Later", bytes: 1 << 20, times: 12, on: flood)
        try call("Now", bytes: 1 << 20, on: other)
        #expect(ended.value == [.ok])
        try answerAll(flood)
    }

    /// As with passwords, threads take the calls that have a place in their order.
    @Test(arguments: [true, false]) func aFloodOfWorkForThreadsDelaysLittleButItself(isOn: Bool) throws {
        let policy = Self.policy(.busyThreads, isOn: isOn)
        let (places, queue) = (
            SharedBudget(limit: 4, rule: .busyThreads, policy), Box<[(UInt8, SharedBudget.Claim)]>([])
        )
        let login = Method.unary { call, user in call.wait(for: 1, of: places) { queue.value.append((user[0], $0)) } }
        let wires = try (0..<2).map { _ in try Wire(methods: ["/t.T/Login": login]) }
        for (user, logins) in [100, 1].enumerated() {
            for _ in 0..<logins { wires[user].client.unary("/t.T/Login", [UInt8(user)]) { _ in } }
            try wires[user].run()
        }
        #expect(queue.value.firstIndex { $0.0 == 1 } == (isOn ? 2 : 100))
        #expect(policy.ledger.times(.busyThreads) == (isOn ? 98 : 0))
    }

    /// The window of a granted message opens at its prefix, in one step. A message that fits the first window needs none.
    @Test(arguments: [(100_000, []), (2_000_000, [2_000_005])] as [(UInt32, [UInt32])])
    func aQuietServerAddsNoRoundTrips(length: UInt32, updates: [UInt32]) throws {
        let client = try connectRaw(RequestMemory(limit: 8 << 20))
        try Self.announce(length, stream: 1, on: client)
        #expect(try client.readFrames() == updates.map { Frame(.windowUpdate, stream: 1, Frame.word($0)) })
    }

    /// A distant client sends one window in each round trip. Messages that wait for memory add nothing to it.
    @Test(arguments: [(256, 28), (16, 8), (4, 0)])
    func theConnectionsWindowGrowsWithItsGrants(limit: Int, growth: Int) throws {
        let client = try connectRaw(RequestMemory(limit: limit << 20))
        for number in 0..<50 as Range<UInt32> { try Self.announce(1 << 20, stream: 2 * number + 1, on: client) }
        let updates = try client.frames(.windowUpdate).filter { $0.stream == 0 }
        #expect(updates == Array(repeating: Frame(.windowUpdate, stream: 0, Frame.word(4 << 20)), count: growth / 4))
    }

    @Test func burstsPassAWindowThatGrowsAndShrinks() throws {
        let wire = try connect()
        for times in [40, 3, 9, 40, 1] { try call("Now", bytes: 1 << 20, times: times, on: wire) }
        #expect(ended.value == Array(repeating: .ok, count: 93))
    }

    /// Go's client spends a window before it sends, even the one that it assumes until the server's settings have arrived.
    @Test(arguments: [MemoryBudget.smallest, 4 << 30, 64 << 30]) func noWindowIsTakenBack(budget: Int) throws {
        let client = try RawClient(methods: ["/t.T/Later": .unary { _, _ in }]) {
            $0.limit(by: MemoryBudget(bytes: budget))
        }
        try client.open()
        let memory = client.server.configuration.requestMemory
        let taken = memory.granted.adopt(memory.limit, for: 0)
        for stream in [1, 3] as [UInt32] { try Self.announce(1 << 20, stream: stream, on: client) }
        try client.write(Frame(.settings, flags: Frame.acknowledgement))
        for _ in 0..<5 { try client.write(Frame(.data, stream: 3, [UInt8](repeating: 1, count: 13_106))) }
        let frames = try client.readFrames()
        #expect(frames.count { $0.kind == Frame.Kind.settings.rawValue && $0.flags == 0 } == 1)
        #expect(!frames.contains { $0.kind == Frame.Kind.reset.rawValue } && client.channel.isActive)
        withExtendedLifetime(taken) {}
    }

    /// The crowd is a tenth of that which a budget of 256 MiB serves, and so is the memory that is left to it.
    @Test(arguments: [8_000, 40_000], [1, 250]) func aCrowdWaitsItsTurn(bytes: Int, connections: Int) throws {
        var configuration = Server.Configuration()
        configuration.limit(by: MemoryBudget(bytes: 256 << 20))
        let memory = configuration.requestMemory
        let others = [memory.granted, memory.backlog].map { $0.adopt($0.limit / 10 * 9, for: 0) }
        let later = Method.unary { [calls] call, _ in calls.value.append(call) }
        let wires = try (0..<connections).map { _ in
            try Wire(methods: ["/t.T/Later": later], server: { $0 = configuration })
        }
        for wire in wires {
            try wire.run()
            try call("Later", bytes: bytes, times: 500 / connections, on: wire)
        }
        while !calls.value.isEmpty {
            for call in exchange(&calls.value, with: []) { call.respond([]) }
            for wire in wires { try wire.run() }
        }
        #expect(ended.value.count { $0 == .ok } == 500)
        withExtendedLifetime(others) {}
    }

    /// A distant client renews leases and creates watches at one window in each round trip.
    @Test func aStreamingCallGetsItsWholeWindowWhateverTheBudget() throws {
        let client = try RawClient(methods: ["/t.T/Watch": .stream { _ in Idle() }]) {
            $0.limit(by: MemoryBudget(bytes: MemoryBudget.smallest))
        }
        try client.open()
        try client.write(Frame(.settings, flags: Frame.acknowledgement))
        try client.write(Frame.call("/t.T/Watch", stream: 1))
        for _ in 0..<2 { try client.write(Frame(.data, stream: 1, [0] + Frame.word(1) + [1])) }
        let first = Int(client.server.configuration.firstStreamWindow)
        let updates = try client.frames(.windowUpdate).filter { $0.stream == 1 }
        #expect(updates.map(\.payload) == [Frame.word(UInt32(65_535 - first + 6))])
    }

    @Test(arguments: [true, false]) func aClientThatSendsNothingLosesItsGrantToThoseWhoWait(isOn: Bool) throws {
        let memory = RequestMemory(limit: 1 << 20, Self.policy(.stalledHolder, isOn: isOn))
        let silent = try connectRaw(memory)
        try Self.announce(2_000_000, stream: 1, on: silent)
        silent.loop.advanceTime(by: .seconds(60))
        #expect(memory.used == 2_000_000, "nobody waits")
        let wire = try connect(memory)
        try call("Now", bytes: 500_000, on: wire)
        #expect(ended.value.isEmpty)
        silent.loop.advanceTime(by: .seconds(1))
        try wire.run()
        #expect(ended.value == (isOn ? [.ok] : []))
        #expect(try silent.frames(.headers).isEmpty, "its call goes on")
    }

    @Test func aRequestThatStallsAgainWithoutItsGrantEnds() throws {
        let memory = RequestMemory(limit: 1 << 20)
        let silent = try connectRaw(memory)
        try Self.announce(2_000_000, stream: 1, on: silent)
        for _ in 0..<60 { try silent.write(Frame(.data, stream: 1, [UInt8](repeating: 1, count: 12_000))) }
        try call("Now", bytes: 300_000, on: try connect(memory))
        silent.loop.advanceTime(by: Self.stallTime + Self.stallTime)
        #expect(try silent.frames(.headers).map(\.stream) == [1] && silent.channel.isActive)
    }

    /// Eight uploads have all the memory. At 250 kB/s each, they only share a link of 2 MB/s.
    @Test(arguments: [(250_000, false), (2_000, true)])
    func slowUploadsGoOnAndLetAFastOnePass(bytesPerSecond: Int, isPassed: Bool) throws {
        let (length, seconds) = (2_000_000, 7)
        let memory = RequestMemory(limit: 8 * length)
        let slow = try (0..<8).map { _ in try connectRaw(memory) }
        func send(_ count: Int, on client: RawClient) throws {
            for _ in 0..<count / 2_000 {
                try client.write(Frame(.data, stream: 1, [UInt8](repeating: 1, count: 2_000)))
            }
        }
        for client in slow { try Self.announce(UInt32(length), stream: 1, on: client) }
        let fast = try connect(memory)
        try call("Now", bytes: 1 << 20, on: fast)
        for _ in 0..<seconds {
            for client in slow {
                try send(bytesPerSecond, on: client)
                client.loop.advanceTime(by: .seconds(1))
            }
        }
        try fast.run()
        #expect(ended.value == (isPassed ? [.ok] : []))
        for client in slow { try send(length - seconds * bytesPerSecond, on: client) }
        #expect(calls.value.count == slow.count)
        try answerAll(fast)
    }

    @Test func aRequestWithoutItsGrantGoesOnWhileTheBacklogHasRoom() throws {
        let memory = RequestMemory(limit: 1 << 20)
        let (silent, next, last) = (try connectRaw(memory), try connectRaw(memory), try connectRaw(memory))
        for client in [silent, next, last] { try Self.announce(2_000_000, stream: 1, on: client) }
        silent.loop.advanceTime(by: .seconds(60))
        #expect(memory.granted.isWanted)
        #expect(try silent.frames(.headers).isEmpty, "its end would free nothing for the one that waits")
    }

    /// Each of these fits its first window, so it cannot be made to wait.
    @Test(arguments: [true, false]) func aFloodThatCannotWaitIsRefusedBeforeOthersAre(isOn: Bool) throws {
        let policy = Self.policy(.requestOverflow, isOn: isOn)
        let memory = RequestMemory(limit: 1 << 20, policy)
        let (flood, other) = (try connect(memory), try connect(memory))
        try call("Later", bytes: 12_000, times: 300, on: flood)
        #expect((policy.ledger.used(of: .requests) <= 2 * memory.limit) == isOn)
        #expect(policy.ledger.times(.requestOverflow) == ended.value.count)
        ended.value = []
        try call("Now", bytes: 500_000, on: other)
        try call("Now", on: flood)
        #expect(ended.value == [.ok, .ok])
        try answerAll(flood)
        #expect(policy.ledger.used(of: .requests) == 0)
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

    @Test func aSilentStreamLosesItsGrantToOneOnItsOwnConnection() throws {
        let memory = RequestMemory(limit: 1 << 20)
        let client = try connectRaw(memory)
        try Self.announce(1 << 20, stream: 1, on: client)
        try Self.announce(500_000, stream: 3, on: client)
        client.loop.advanceTime(by: Self.stallTime)
        #expect(memory.granted.used == 500_000)
    }

    @Test func aRequestLeavesTheQueueAtItsDeadline() throws {
        let memory = RequestMemory(limit: 1 << 20)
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
        let memory = RequestMemory(limit: 8 << 20)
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
        let memory = RequestMemory(limit: 100 << 10)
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
        let memory = RequestMemory(limit: 40_000)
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

    @Test(arguments: [true, false]) func responsesWaitUntilEarlierOnesAreRead(isOn: Bool) throws {
        let policy = LoadPolicy(rules: LoadRules(without: isOn ? [] : [.responseMemory]))
        let memory = ResponseMemory(limit: 2_000_000, policy)
        let (slow, other) = (
            try connect(RequestMemory(limit: .max), memory), try connect(RequestMemory(limit: .max), memory)
        )
        slow.serverChannel.isWritable = false
        try call("Read", times: 10, on: slow)
        guard isOn else { return #expect(!slow.serverChannel.isActive, "its responses have overflowed the memory") }
        #expect(policy.ledger.used(of: .responses) == 3 * 400_005 && policy.ledger.times(.responseMemory) == 7)
        try call("Read", on: other)
        #expect(ended.value == [.ok])
        slow.serverChannel.isWritable = true
        slow.serverChannel.pipeline.fireChannelWritabilityChanged()
        try slow.run()
        #expect(ended.value == Array(repeating: .ok, count: 11))
        #expect(policy.ledger.used(of: .responses) == 0)
    }

    @Test func aClientThatReadsNothingLosesItsConnectionToThoseWhoWait() throws {
        let memory = ResponseMemory(limit: 400_000)
        let wires = try (0..<3).map { _ in try connect(RequestMemory(limit: .max), memory) }
        // Each counts as half of the memory. Time passes only for the first.
        let (stalled, other) = (wires[0], wires[2])
        for wire in wires.dropLast() { wire.serverChannel.isWritable = false }
        for wire in wires { try call("Read", on: wire) }
        stalled.loop.advanceTime(by: .seconds(Int64(HolderProgress.stallSeconds)))
        #expect(stalled.serverChannel.isActive && ended.value.isEmpty)
        stalled.loop.advanceTime(by: .seconds(1))
        try other.run()
        #expect(!stalled.serverChannel.isActive && ended.value == [.ok])
    }

    /// An API server or a proxy has all its calls on one connection. Here they wait for what its own paused stream holds.
    @Test(arguments: [true, false]) func aPausedStreamDoesNotCostItsConnectionTheOtherCalls(isOn: Bool) throws {
        let policy = Self.policy(.stalledHolder, isOn: isOn)
        let (memory, streams) = (ResponseMemory(limit: 1_000_000, policy), Box<[StreamCall]>([]))
        let wire = try Wire(
            methods: [
                "/t.T/Watch": .stream { call in
                    streams.value.append(call)
                    return Idle()
                },
                "/t.T/Read": .unary { call, _ in call.wait(for: 100_000, of: memory.budget) { _ in call.respond([]) } },
            ], server: { $0.responseMemory = memory }, client: { $0.streamWindow = 70_000 })
        let (paused, healthy) = (RecordingClientHandler(), RecordingClientHandler())
        let stream = wire.client.stream("/t.T/Watch") { _ in paused }
        _ = wire.client.stream("/t.T/Watch") { _ in healthy }
        try wire.run()
        stream.pauseReading()
        streams.value[0].send([UInt8](repeating: 1, count: 700_000))
        try wire.run()
        wire.loop.advanceTime(by: .seconds(60))
        #expect(!streams.value[0].isCancelled, "nobody waits")
        try call("Read", on: wire)
        wire.loop.advanceTime(by: .seconds(1))
        streams.value[1].send([1])
        stream.resumeReading()
        #expect(streams.value[0].isCancelled == isOn && policy.ledger.times(.stalledHolder) == (isOn ? 1 : 0))
        guard isOn else { return #expect(memory.budget.isWanted, "the read waits for as long as the stream is paused") }
        try wire.run()
        #expect(ended.value == [.ok] && healthy.messages == [[1]] && healthy.status == nil)
        #expect(paused.status?.code == .internal && memory.used == 0)
    }

    /// Events cannot wait. The connection that leaves most unread loses them, and not the one whose event was too much.
    @Test(arguments: [true, false]) func eventsThatOverflowTheMemoryCostTheLargestHolder(isOn: Bool) throws {
        let policy = Self.policy(.responseOverflow, isOn: isOn)
        let memory = ResponseMemory(limit: 1_000_000, policy)
        let clients = try [18, 5].map { events in
            let method = Method.stream { call in
                for _ in 0..<events { call.send([UInt8](repeating: 1, count: 100_000)) }
                return Idle()
            }
            return try RawClient(methods: ["/t.T/Watch": method]) { $0.responseMemory = memory }
        }
        for client in clients {
            try client.open()
            try client.write(Frame.call("/t.T/Watch", stream: 1))
        }
        #expect(try clients.map { try $0.frames(.reset).count } == [isOn ? 1 : 0, 0])
        #expect((policy.ledger.used(of: .responses) < 2 * memory.limit) == isOn)
        #expect(clients.map(\.channel.isActive) == [true, true])
    }

    /// Neither one huge response nor a crowd of small ones that are not read keeps a large read waiting for good.
    @Test(arguments: [(1, 5_000_000), (30, 40_000)])
    func unreadResponsesLeaveRoomForOthers(clients: Int, size: Int) throws {
        let memory = ResponseMemory(limit: 1_000_000)
        let method = Method.stream { call in
            // The first fills the window.
            for length in [65_535, size] { call.send([UInt8](repeating: 1, count: length)) }
            return Idle()
        }
        let frozen = try (0..<clients).map { _ in
            try RawClient(methods: ["/t.T/Watch": method]) { $0.responseMemory = memory }
        }
        for client in frozen {
            try client.open()
            try client.write(Frame.call("/t.T/Watch", stream: 1))
        }
        let reader = try connect(RequestMemory(limit: .max), memory)
        try call("Read", on: reader)
        #expect(ended.value == (clients == 1 ? [.ok] : []))
        for client in frozen { client.loop.advanceTime(by: Self.stallTime) }
        try reader.run()
        #expect(ended.value == [.ok])
    }

    /// A body that is larger than the memory must still reach its watchers, and leave room for others.
    @Test(arguments: [(400_000, 400_000), (3_000_000, 500_000)])
    func aBodyThatManyStreamsSendCountsOnce(size: Int, counted: Int) throws {
        let memory = ResponseMemory(limit: 1_000_000)
        let events = [[UInt8](repeating: 1, count: size)]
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

    @Test func compressedRequestsWaitForWhatTheyInflateTo() throws {
        let memory = RequestMemory(limit: 1 << 20)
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
        let memory = RequestMemory(limit: 1 << 20)
        let client = try RawClient({ $0.requestMemory = memory }, http: { $0.respond(HTTPResponse(status: 200)) })
        try client.open()
        let head = [(":method", "POST"), (":scheme", "http"), (":path", "/a"), (":authority", "a")]
        for stream in [1, 3] as [UInt32] {
            try client.write(Frame.headers(head + [("content-length", "600000")], stream: stream))
            try client.write(Frame(.data, stream: stream, [UInt8](repeating: 1, count: 10_000)))
        }
        #expect(memory.granted.used == 600_000 && memory.granted.isWanted)
        try client.write(Frame(.reset, stream: 1, Frame.word(8)))
        client.loop.run()
        #expect(memory.granted.used == 600_000 && !memory.granted.isWanted)
        try client.write(Frame(.data, flags: Frame.endStream, stream: 3, []))
        #expect(try client.frames(.headers).map(\.stream) == [3])
        #expect(memory.used == 0)
    }

    @Test func aBodyOfUnknownLengthKeepsOnlyWhatItTakes() throws {
        let (memory, requests) = (RequestMemory(limit: 8 << 20), Box<[HTTPCall]>([]))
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
