import NIOCore
import Testing

@testable import EtcdRPC

/// Unary replies that are sent in pieces, and the account of the memory that replies take.
@Suite struct PiecewiseReplyTests {
    /// Gives the pieces of a reply while there is room.
    private final class Source: StreamHandler, @unchecked Sendable {
        let call: UnaryCall
        var pieces: ArraySlice<[UInt8]>
        var cancelled: CancelReason?
        var mostQueued = 0

        init(_ call: UnaryCall, _ pieces: [[UInt8]]) {
            self.call = call
            self.pieces = pieces[...]
        }

        func begin(length: Int? = nil) {
            call.beginReply(length: length ?? pieces.reduce(0) { $0 + $1.count }, source: self)
            writable()
        }

        func writable() {
            while call.isWritable, let piece = pieces.popFirst() {
                call.continueReply(piece)
                if case .stream(let stream) = call.carrier {
                    mostQueued = max(mostQueued, stream.outbound.pendingBytes)
                }
            }
        }

        func received(_ message: [UInt8]) {}
        func halfClosed() {}
        func cancelled(_ reason: CancelReason) { cancelled = reason }
    }

    private let sources = Box<[Source]>([])

    private func makeWire(
        _ pieces: [[UInt8]], length: Int? = nil, memory: ResponseMemory = ResponseMemory(limit: .max)
    ) throws -> Wire {
        let sources = self.sources
        return try Wire(
            methods: [
                "/t.T/Large": .unary { call, _ in
                    let source = Source(call, pieces)
                    sources.value.append(source)
                    source.begin(length: length)
                },
                "/t.T/Small": .unary { call, message in call.respond(message) },
                "/t.T/Whole": .unary { call, _ in call.respond(Array(pieces.joined())) },
            ],
            server: {
                $0.responseMemory = memory
                $0.overloadRefusal = Status(.resourceExhausted, "full")
                $0.highWaterMark = 60_000
                $0.lowWaterMark = 20_000
            })
    }

    private let large = (0..<100).map { [UInt8](repeating: UInt8($0), count: 10_000) }

    @Test func theClientSeesOneReply() throws {
        let wire = try makeWire(large)
        let reply = Box<Result<[UInt8], Status>?>(nil)
        wire.client.unary("/t.T/Large", [1]) { result in reply.value = result.map(\.message) }
        try wire.run()
        #expect(try reply.value?.get() == Array(large.joined()))
        let source = try #require(sources.value.first)
        #expect(source.mostQueued < 80_000, "no more is made than the client takes")
        #expect(source.cancelled == nil)
        #expect(wire.serverConnection?.sessionIfOpen?.streams.isEmpty == true)
    }

    @Test func anEmptyOneAndASinglePieceToo() throws {
        for pieces in [[[UInt8]()], [[1, 2, 3]]] {
            let wire = try makeWire(pieces)
            let reply = Box<Result<[UInt8], Status>?>(nil)
            wire.client.unary("/t.T/Large", [1]) { result in reply.value = result.map(\.message) }
            try wire.run()
            #expect(try reply.value?.get() == pieces[0])
        }
    }

    @Test func anErrorInTheMidstResetsTheStream() throws {
        let wire = try makeWire([[1, 2]], length: 1000)
        let reply = Box<Result<[UInt8], Status>?>(nil)
        wire.client.unary("/t.T/Large", [1]) { result in reply.value = result.map(\.message) }
        try wire.run()
        #expect(reply.value == nil)
        sources.value.first?.call.respond([9])
        sources.value.first?.call.fail(Status(.dataLoss, "damaged"))
        try wire.run()
        let reset = Status(.internal, "stream terminated by RST_STREAM with error code: INTERNAL_ERROR")
        #expect(throws: reset) { try reply.value?.get() }
    }

    @Test func aReplyThatNoPrefixCanAnnounceIsRefused() throws {
        let wire = try makeWire([[1]], length: 3 << 30)
        let reply = Box<Result<[UInt8], Status>?>(nil)
        wire.client.unary("/t.T/Large", [1]) { result in reply.value = result.map(\.message) }
        try wire.run()
        let text = "grpc: trying to send message larger than max (3221225472 vs. 2147483647)"
        #expect(throws: Status(.resourceExhausted, text)) { try reply.value?.get() }
        // Who makes the reply need not go on.
        #expect(sources.value.first?.cancelled == .refused(Status(.resourceExhausted, text)))
    }

    /// What is made waits for the client, and is gone with the call.
    @Test func aClientThatIsGoneEndsIt() throws {
        let memory = ResponseMemory(limit: .max)
        let wire = try makeWire(large, memory: memory)
        let call = wire.client.unary("/t.T/Large", [1]) { _ in }
        wire.serverChannel.isWritable = false
        try wire.run()
        let source = try #require(sources.value.first)
        #expect(source.pieces.count > 90)
        #expect(memory.used > 50_000 && memory.used < 80_000)
        wire.loop.run()
        call.cancel()
        try wire.run()
        wire.serverChannel.isWritable = true
        wire.serverChannel.pipeline.fireChannelWritabilityChanged()
        try wire.run()
        #expect(source.cancelled == .reset(code: 8))
        #expect(memory.used == 0)
        #expect(source.pieces.count > 90)
    }

    /// A response that exists is never dropped for lack of memory. Far beyond the limit, its connection is closed.
    @Test(arguments: [(3, true), (10, false)]) func repliesThatDidNotAskAreBoundedToo(
        count: Int, areDelivered: Bool
    ) throws {
        let memory = ResponseMemory(limit: 2_000_000)
        let wire = try makeWire(large, memory: memory)
        wire.serverChannel.isWritable = false
        let delivered = Box(0)
        for _ in 0..<count { wire.client.unary("/t.T/Whole", [1]) { if case .success = $0 { delivered.value += 1 } } }
        try wire.run()
        #expect(wire.serverChannel.isActive == areDelivered)
        wire.serverChannel.isWritable = true
        wire.serverChannel.pipeline.fireChannelWritabilityChanged()
        try wire.run()
        #expect(delivered.value == (areDelivered ? count : 0))
        #expect(memory.used == 0)
    }

    /// A connection that is being closed for what it left unread gets nothing more into its queue.
    @Test func nothingIsQueuedForAConnectionThatIsClosed() throws {
        let memory = ResponseMemory(limit: .max)
        let waiting = Box<[UnaryCall]>([])
        let wire = try Wire(
            methods: ["/t.T/Later": .unary { call, _ in waiting.value.append(call) }],
            server: {
                $0.responseMemory = memory
                $0.connectionPendingLimit = 2_500_000
            })
        wire.serverChannel.isWritable = false
        for _ in 0..<10 { wire.client.unary("/t.T/Later", [1]) { _ in } }
        try wire.run()
        for call in waiting.value { call.respond([UInt8](repeating: 1, count: 1_000_000)) }
        #expect(memory.used > 3_500_000 && memory.used < 4_100_000, "the longest response does not count")
        try wire.run()
        #expect(memory.used == 0)
    }

    @Test func aReservationStaysWithinTheLimit() {
        let memory = ResponseMemory(limit: 1000)
        #expect(memory.reserve(600))
        #expect(!memory.reserve(401))
        #expect(memory.used == 600)
        #expect(memory.reserve(400))
        #expect(memory.isUsedUp)
        memory.release(1000)
        #expect(memory.used == 0)
    }

    @Test func aConnectionThatEndsLeavesNothingOnTheAccount() throws {
        let memory = ResponseMemory(limit: .max)
        let wire = try makeWire(large, memory: memory)
        wire.serverChannel.isWritable = false
        wire.client.unary("/t.T/Whole", [1]) { _ in }
        wire.client.unary("/t.T/Large", [1]) { _ in }
        try wire.run()
        #expect(memory.used > 1_000_000)
        wire.serverChannel.pipeline.fireChannelInactive()
        try wire.run()
        #expect(memory.used == 0)
        #expect(sources.value.first?.cancelled == .connectionClosed)
    }
}
