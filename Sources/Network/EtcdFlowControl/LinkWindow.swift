import NIOCore

/// How many bytes an HTTP/2 connection is worth having on their way. More would only queue in the sender's socket, ahead of its renewals
/// and small calls. It does no I/O.
///
/// A ping waits behind all that the sender has queued, so it measures what arrives in a round trip and how long that queue is. The window
/// doubles while that raises the rate or nothing queues, and never shrinks, as in grpc-go. It also doubles if it is used up many times a
/// second, since each quarter costs a ping and an update.
///
/// A link that has become longer delays pings just as a queue does. So the round trip is measured again now and then, after the queue has
/// been left to drain.
package struct LinkWindow {
    /// HTTP/2's own initial window, with which grpc-go begins.
    package static let initialSize = 65_535
    /// One doubling below the fixed window of Go's HTTP server, which has the TLS ports of etcd's members.
    package static let initialSizeBesideHTTPS = 512 << 10
    /// Tells its pings from others.
    package static let pingPayload: UInt64 = 0x7769_6E64_6F77
    /// HTTP/2's largest DATA frame, unless the receiver allows more.
    private static let frameSize = 16_384
    /// A queue that short holds up nobody.
    private static let harmlessDelay = TimeAmount.milliseconds(20)
    /// Rates and delays that differ by less are taken for the same.
    private static let significantFactor = 1.4
    /// Draining leaves the link idle for one round trip in this many.
    private static let roundTripsBetweenDrains: Int64 = 64

    /// What a ping is for.
    private enum Purpose {
        case rate
        /// No update follows it, so the queue is empty when it returns.
        case drain
        case roundTrip
    }

    package private(set) var size: Int
    /// Since the frame that began the measurement, or else since the last one ended.
    private var bytes = 0
    private var pingedAt: NIODeadline?
    /// When the last quarter of the window was complete, and how long after the one before.
    private var quarter: (end: NIODeadline, time: TimeAmount)?
    /// Of the ping that is under way, or else of the next.
    private var purpose = Purpose.rate
    /// In bytes per nanosecond, just before the window was doubled. Only the next measurement tells whether that has paid.
    private var rate = 0.0
    /// The least delay since the last drain, and when that was. Until then every delay counts as a queue.
    private var roundTrip = TimeAmount.zero
    private var drainedAt = NIODeadline.distantPast

    package init(size: Int) { self.size = size }

    /// How much of a connection's `window` to open again when `used` bytes of it have arrived: nothing below a quarter, as in grpc-go.
    ///
    /// Senders give their streams a frame each in turn, or a whole update. An update that ends within a frame cuts that turn short, and
    /// can hit the same stream each time.
    package static func update(used: Int, of window: Int) -> Int {
        guard used > window / 4 else { return 0 }
        return used < frameSize ? used : used - used % frameSize
    }

    /// Whether the queue is draining, so that the window must not be opened.
    package var holdsUpdates: Bool { purpose == .drain && pingedAt != nil }

    /// Takes the length of a DATA frame. Returns whether to send the ping now.
    package mutating func received(_ count: Int, now: NIODeadline) -> Bool {
        bytes += count
        guard pingedAt == nil, bytes >= size / 4 else { return false }
        (bytes, pingedAt) = (count, now)
        quarter = (now, quarter.map { now - $0.end } ?? Self.harmlessDelay)
        return true
    }

    /// Returns whether to send the ping again, ahead of the update that was held.
    package mutating func acknowledged(now: NIODeadline) -> Bool {
        guard let delay = pingedAt.take().map({ now - $0 }) else { return false }
        let bytes = exchange(&bytes, with: 0)
        switch exchange(&purpose, with: .rate) {
        case .rate:
            roundTrip = min(roundTrip, delay)
            // A quarter may have come before the ping, and another may await its update.
            if bytes >= size / 3 {
                judge(bytes, in: delay, now: now)
            } else if let quarter, quarter.time * 4 < Self.harmlessDelay {
                double()
            }
        case .drain: (purpose, pingedAt) = (.roundTrip, now)
        case .roundTrip: (roundTrip, drainedAt) = (delay, now)
        }
        return pingedAt != nil
    }

    private mutating func double() { size = min(2 * size, Int(Int32.max)) }

    private mutating func judge(_ bytes: Int, in delay: TimeAmount, now: NIODeadline) {
        let latest = Double(bytes) / Double(max(1, delay.nanoseconds))
        let queues = Double(delay.nanoseconds) > Self.significantFactor * Double(roundTrip.nanoseconds)
        if !queues || delay < Self.harmlessDelay || latest > Self.significantFactor * rate {
            double()
            rate = latest
        } else {
            rate = .infinity
            if now > drainedAt + roundTrip * Self.roundTripsBetweenDrains { purpose = .drain }
        }
    }
}
