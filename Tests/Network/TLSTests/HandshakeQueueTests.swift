import NIOCore
import NIOEmbedded
import Testing

@testable import EtcdTLS

@Suite struct HandshakeQueueTests {
    /// Each handshake takes a millisecond.
    @Test(arguments: [(otherWork: 0, handshakes: 5), (40, 40), (10_000, 100)])
    func aCrowdTakesTurnsWithOtherWork(otherWork: Int, handshakes: Int) {
        let loop = EmbeddedEventLoop()
        var (now, done) = (NIODeadline.uptimeNanoseconds(0), [Int]())
        let queue = HandshakeQueue(loop) { now }
        for number in 0..<1_000 {
            queue.run {
                now = now + .milliseconds(1)
                done.append(number)
            }
        }
        #expect(done.count == 5)
        now = now + .milliseconds(Int64(otherWork))
        loop.advanceTime(by: HandshakeQueue.pause)
        #expect(done.count == 5 + handshakes)
        loop.advanceTime(by: .seconds(1))
        #expect(done == Array(0..<1_000) && !queue.isPaused)
    }
}
