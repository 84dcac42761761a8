import EtcdRaftMessages
import TestSupport
import Testing

@Suite struct StreamResumptionTests {
    /// Both ends of a stream, and what is on its way.
    private struct Model {
        var writer: UnconfirmedMessages
        var reader = StreamProgress(confirmedEvery: 3)
        var underWay: [Message] = []
        var arrived: [UInt64] = []
        var written: UInt64 = 0
        var sessions: UInt64 = 0

        init(limit: Int) {
            writer = UnconfirmedMessages(byteLimit: limit)
            reconnect(readingMeanwhile: 0)
        }

        mutating func write() {
            written += 1
            let message = Message(type: .propose, index: written)
            writer.add(message, bytes: 1, expiry: Int64(written))
            underWay.append(message)
        }

        mutating func read(_ count: Int) {
            var messages = Array(underWay.prefix(count))
            underWay.removeFirst(messages.count)
            if let position = reader.admit(&messages, bytes: messages.count) { writer.confirm(position) }
            arrived += messages.map(\.index)
        }

        /// The old connection may still deliver while the request is on its way, and the response may be lost.
        mutating func reconnect(readingMeanwhile count: Int, isAnswered: Bool = true) {
            let asked = reader.position
            read(count)
            sessions += 1
            let (start, repeated) = writer.resume(at: asked, orBegin: sessions)
            if !isAnswered { return reconnect(readingMeanwhile: count) }
            reader.begin(at: start)
            underWay = repeated
        }

        mutating func play(_ random: inout SplitMix64) {
            let count = Int.random(in: 0...4, using: &random)
            switch Int.random(in: 0..<6, using: &random) {
            case 0: reconnect(readingMeanwhile: count, isAnswered: .random(using: &random))
            case 1, 2: read(count)
            default: write()
            }
        }
    }

    @Test(arguments: 1...20 as ClosedRange<UInt64>)
    func everyMessageArrivesOnceAndInOrderAcrossConnections(seed: UInt64) {
        var (random, model) = (SplitMix64(seed: seed), Model(limit: .max))
        for _ in 0..<1_000 { model.play(&random) }
        model.read(.max)
        #expect(model.arrived == Array(1...model.written))
        #expect(model.writer.bytes < 3, "only what is not yet worth a confirmation is kept")
    }

    @Test(arguments: 1...20 as ClosedRange<UInt64>)
    func restartsAndLimitsLoseMessagesButRepeatAndReorderNone(seed: UInt64) {
        var (random, model) = (SplitMix64(seed: seed), Model(limit: 6))
        for _ in 0..<1_000 {
            switch Int.random(in: 0..<40, using: &random) {
            case 0:
                (model.reader, model.underWay) = (StreamProgress(confirmedEvery: 3), [])
                model.reconnect(readingMeanwhile: 0)
            case 1:
                model.writer = UnconfirmedMessages(byteLimit: 6)
                model.reconnect(readingMeanwhile: 2)
            case 2: model.writer.dropAll()
            case 3: model.writer.expire(now: Int64(model.written) - 2)
            default: model.play(&random)
            }
            #expect(model.writer.bytes <= 6)
        }
        model.write()
        model.read(.max)
        #expect(model.arrived == Set(model.arrived).sorted() && model.arrived.last == model.written)
    }

    @Test func nothingIsKeptForAReaderThatCannotResume() {
        var writer = UnconfirmedMessages(byteLimit: .max)
        #expect(writer.resume(at: nil, orBegin: 7).start == .unknown)
        writer.add(Message(type: .propose), bytes: 1, expiry: .max)
        #expect(writer.bytes == 0)
    }
}
