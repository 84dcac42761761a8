import Testing

@testable import EtcdWatch

@Suite struct ColdResponsesTests {
    private struct NoHistory: WatchHistory {
        let currentRevision: Int64 = 1
        let compactedRevision: Int64 = 0

        func changes(
            from: Int64, through: Int64, byteLimit: Int, visit: (Bool, Int64, UnsafeRawBufferPointer) throws -> Void
        ) -> Int64 { through + 1 }
        func previous(of key: [UInt8], before revision: Int64) -> [UInt8]? { nil }
    }

    /// Its stream is the number's first digit.
    private func response(_ number: Int64, isCold: Bool = false) -> WatchDelivery {
        var delivery = WatchDelivery(
            stream: WatchStreamID(UInt64(number / 10)), watchID: number, eventCount: 0, head: [], body: [])
        if isCold { delivery.cold = ColdEvents([], bytes: 0, history: NoHistory()) }
        return delivery
    }

    @Test func aResponseThatWaitsForTheDiskHoldsUpItsOwnStreamAlone() throws {
        var responses = ColdResponses()
        let first = responses.pass([response(10), response(11, isCold: true), response(20), response(12)])
        #expect(first.deliveries.map(\.watchID) == [10, 20])
        let second = responses.pass([response(13), response(14, isCold: true), response(21)])
        #expect(second.deliveries.map(\.watchID) == [21] && second.reads.isEmpty)
        responses.finish(try #require(first.reads.first).run())
        let third = responses.pass([response(15)])
        #expect(third.deliveries.map(\.watchID) == [11, 12, 13])
        responses.finish(try #require(third.reads.first).run())
        #expect(responses.pass([response(16)]).deliveries.map(\.watchID) == [14, 15, 16])
    }
}
