import EtcdFlowControl
import NIOCore
import Testing

@Suite struct LinkWindowTests {
    /// A sender that writes all it may into its socket, a link, and a receiver with the window. Times are milliseconds.
    private struct Upload {
        enum Frame { case data(Int), acknowledgement, ping, update(Int) }

        var window = LinkWindow(size: LinkWindow.initialSize)
        var now = 0
        /// The receiver reads only this often, so pings and updates leave together. The sender then acknowledges first.
        private let grain: Int
        private var credit = LinkWindow.initialSize
        private var taken = 0
        private var socket = ArraySlice<Frame>()
        private var allowance = 0
        private var forth = ArraySlice<(due: Int, frame: Frame)>()
        private var back = ArraySlice<(due: Int, frame: Frame)>()

        init(grain: Int = 1) { self.grain = grain }

        /// Returns the share of the link's rate that was used.
        @discardableResult
        mutating func run(for time: Int, bytesPerMillisecond rate: Int, roundTrip: Int) -> Double {
            var arrived = 0
            for _ in 0..<time {
                now += 1
                send(rate, due: now + roundTrip / 2)
                while now % grain == 0, forth.first?.due ?? .max <= now {
                    arrived += receive(forth.removeFirst().frame, due: now + roundTrip / 2)
                }
            }
            return Double(arrived) / Double(time * rate)
        }

        private mutating func send(_ rate: Int, due: Int) {
            while back.first?.due ?? .max <= now {
                if case .update(let count) = back.removeFirst().frame {
                    credit += count
                } else {
                    socket.append(.acknowledgement)
                }
            }
            while case let count = min(credit, 16_384), count > 0 {
                socket.append(.data(count))
                credit -= count
            }
            allowance = socket.isEmpty ? 0 : allowance + rate
            while let frame = socket.first {
                if case .data(let count) = frame {
                    guard count <= allowance else { return }
                    allowance -= count
                }
                forth.append((due, socket.removeFirst()))
            }
        }

        private mutating func receive(_ frame: Frame, due: Int) -> Int {
            let (time, size) = (NIODeadline.uptimeNanoseconds(UInt64(now) * 1_000_000), window.size)
            let count = if case .data(let count) = frame { count } else { 0 }
            let pings = count > 0 ? window.received(count, now: time) : window.acknowledged(now: time)
            if pings { back.append((due, .ping)) }
            if window.size > size { back.append((due, .update(window.size - size))) }
            taken += count
            let increment = window.holdsUpdates ? 0 : LinkWindow.update(used: taken, of: window.size)
            if increment > 0 { back.append((due, .update(increment))) }
            taken -= increment
            return count
        }
    }

    private func widestWindow(rate: Int, roundTrip: Int) -> Int {
        max(4 * LinkWindow.initialSize, 6 * rate * max(roundTrip, 20))
    }

    @Test(arguments: [100, 1_000, 30_000], [(2, 2), (60, 60), (600, 600), (2, 60), (24, 60), (24, 400), (400, 24)])
    func theWindowFillsTheLinkAndQueuesLittle(rate: Int, roundTrips: (before: Int, after: Int)) {
        for grain in [1, 7, 40] {
            var upload = Upload(grain: grain)
            upload.run(for: 10_000, bytesPerMillisecond: rate, roundTrip: roundTrips.before)
            upload.run(for: 8_000, bytesPerMillisecond: rate, roundTrip: roundTrips.after)
            let used = upload.run(for: 20_000, bytesPerMillisecond: rate, roundTrip: roundTrips.after)
            let longest = max(roundTrips.before, roundTrips.after) + grain
            #expect(used > 0.95, "grain \(grain)")
            #expect(upload.window.size <= widestWindow(rate: rate, roundTrip: longest), "grain \(grain)")
        }
    }

    @Test(arguments: [2, 60, 600], [130, 700, 3_000])
    func aRateThatSwingsDoesNotWidenItWithoutEnd(roundTrip: Int, period: Int) {
        var upload = Upload()
        while upload.now < 100_000 {
            for rate in [1_000, 250] { upload.run(for: period, bytesPerMillisecond: rate, roundTrip: roundTrip) }
        }
        #expect(upload.window.size <= widestWindow(rate: 1_000, roundTrip: roundTrip))
    }

    /// The sender spends each update at once, a frame for each stream in turn. It begins with a small call.
    @Test(arguments: 2...12, [1, 2, 4, 8])
    func streamsGetEqualShares(streams: Int, factor: Int) {
        let window = factor * LinkWindow.initialSize
        for small in [30, 1_000, 9_000] {
            var (credit, used, turn) = (window - small, small, 0)
            var (frames, shares) = (ArraySlice<Int>(), [Int](repeating: 0, count: streams))
            while turn < 100 * streams {
                while case let count = min(credit, 16_384), count > 0 {
                    frames.append(count)
                    shares[turn % streams] += count
                    (credit, turn) = (credit - count, turn + 1)
                }
                used += frames.removeFirst()
                credit = LinkWindow.update(used: used, of: window)
                used -= credit
            }
            #expect(shares.allSatisfy { $0 > 97 * 16_384 })
        }
    }

    /// Calls that never fill the window, one each 100 µs for a second, on a link without delay.
    @Test(arguments: [(bytes: 200, factor: 1), (bytes: 2_000, factor: 8), (bytes: 8_000, factor: 32)])
    func callsWidenItToWhatArrivesInAHarmlessTimeAndAreSeldomPinged(bytes: Int, factor: Int) {
        var (window, pings) = (LinkWindow(size: LinkWindow.initialSize), 0)
        for call in 1...10_000 as ClosedRange<UInt64> {
            let now = NIODeadline.uptimeNanoseconds(call * 100_000)
            if window.received(bytes, now: now) { pings += window.acknowledged(now: now) ? 2 : 1 }
        }
        #expect(window.size == factor * LinkWindow.initialSize)
        #expect(pings < 200)
    }
}
