import EtcdFlowControl
import NIOCore
import Testing

@Suite struct LinkWindowTests {
    /// A client sends all that it may, at these bytes per millisecond in turn, over a round trip of so many milliseconds.
    @Test(arguments: [[100], [1_000], [100_000], [1_000, 500]], [1, 60, 600])
    func theWindowFillsTheLinkAndQueuesLittle(rates: [Int], roundTrip: Int) {
        var (window, now) = (LinkWindow(size: LinkWindow.initialSize), NIODeadline.uptimeNanoseconds(0))
        for round in 0..<30 {
            let pings = window.received(window.size, now: now)
            #expect(pings)
            now = now + .milliseconds(Int64(max(roundTrip, window.size / rates[round % rates.count])))
            window.acknowledged(now: now)
        }
        #expect(window.size >= rates[0] * roundTrip)
        #expect(window.size <= max(2 * LinkWindow.initialSize, 4 * rates[0] * max(roundTrip, 20)))
    }

    @Test func smallCallsAreSeldomPingedAndWidenNothing() {
        var (window, pings) = (LinkWindow(size: LinkWindow.initialSize), 0)
        for _ in 0..<1_000 where window.received(200, now: .distantPast) {
            pings += 1
            window.acknowledged(now: .distantPast)
        }
        #expect(pings == 12 && window.size == LinkWindow.initialSize)
    }
}
