import EtcdRPC
import NIOCore
import NIOEmbedded
import Testing

/// How long a client may take to read a chunked response.
@Suite struct ResponseTimeoutTests {
    private let loop = EmbeddedEventLoop()

    private func timeout(_ limits: ResponseTimeout.Limits, _ told: Box<Int>) -> ResponseTimeout {
        ResponseTimeout(loop, limits) { told.value += 1 }
    }

    @Test func whoTakesNothingIsTooSlow() {
        let told = Box(0)
        let timeout = timeout(ResponseTimeout.Limits(chunk: .seconds(60)), told)
        loop.advanceTime(by: .seconds(59))
        #expect(told.value == 0)
        loop.advanceTime(by: .seconds(1))
        #expect(told.value == 1)
        loop.advanceTime(by: .hours(1))
        #expect(told.value == 1)
        timeout.end()
    }

    @Test func eachPieceBeginsTheWaitAnew() {
        let told = Box(0)
        let timeout = timeout(ResponseTimeout.Limits(chunk: .seconds(60)), told)
        for _ in 0..<100 {
            loop.advanceTime(by: .seconds(50))
            timeout.note()
        }
        #expect(told.value == 0)
        loop.advanceTime(by: .seconds(60))
        #expect(told.value == 1)
    }

    @Test func allPiecesHaveALimitToo() {
        let told = Box(0)
        let timeout = timeout(ResponseTimeout.Limits(chunk: .seconds(60), whole: .seconds(170)), told)
        for _ in 0..<3 {
            loop.advanceTime(by: .seconds(50))
            timeout.note()
        }
        loop.advanceTime(by: .seconds(19))
        #expect(told.value == 0)
        loop.advanceTime(by: .seconds(1))
        #expect(told.value == 1)
    }

    @Test func nobodyIsToldAfterTheEnd() {
        let told = Box(0)
        let timeout = timeout(ResponseTimeout.Limits(chunk: .seconds(60)), told)
        timeout.end()
        loop.advanceTime(by: .hours(1))
        #expect(told.value == 0)
    }
}
