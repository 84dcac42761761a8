import EtcdFlowControl
import NIOCore
import Testing

@Suite struct LinkWindowTests {
    /// A client sends all that it may, in bytes per millisecond, over round trips of these milliseconds.
    @Test(arguments: [100, 1_000, 100_000], [[1], [60], [600], [1, 600]])
    func theWindowFillsTheLinkAndQueuesLittle(rate: Int, roundTrips: [Int]) {
        var (window, now) = (LinkWindow(size: LinkWindow.initialSize), NIODeadline.uptimeNanoseconds(0))
        for roundTrip in roundTrips {
            for _ in 0..<30 {
                let pings = window.received(window.size, now: now)
                #expect(pings)
                now = now + .milliseconds(Int64(max(roundTrip, window.size / rate)))
                window.acknowledged(now: now)
            }
            #expect(window.size >= rate * roundTrip)
            #expect(window.size <= max(2 * LinkWindow.initialSize, 4 * rate * max(roundTrip, 20)))
        }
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
