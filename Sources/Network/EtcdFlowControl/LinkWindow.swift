import NIOCore

/// How many bytes an HTTP/2 connection is worth having on their way. More would only queue in the sender's socket, ahead of its renewals
/// and small calls. It does no I/O.
///
/// A ping measures what arrives in a round trip. The window doubles for as long as that pays, and never shrinks, as in grpc-go.
package struct LinkWindow {
    /// HTTP/2's own initial window, with which grpc-go begins.
    package static let initialSize = 65_535
    /// One doubling below the fixed window of Go's HTTP server, which has the TLS ports of etcd's members.
    package static let initialSizeBesideHTTPS = 512 << 10
    /// Tells its pings from others.
    package static let pingPayload: UInt64 = 0x7769_6E64_6F77
    /// A queue that short holds up nobody.
    private static let harmlessDelay = TimeAmount.milliseconds(20)
    /// A rate that has risen by less is that of a full link.
    private static let significantFactor = 1.4

    package private(set) var size: Int
    /// Since the read that began the measurement, or else since the last one ended.
    private var bytes = 0
    private var pingedAt: NIODeadline?
    /// In bytes per nanosecond, when the window last grew despite a delay.
    private var rate = 0.0

    package init(size: Int) { self.size = size }

    /// Returns whether to send the ping now.
    package mutating func received(_ count: Int, now: NIODeadline) -> Bool {
        bytes += count
        guard pingedAt == nil, bytes >= size / 4 else { return false }
        (bytes, pingedAt) = (count, now)
        return true
    }

    package mutating func acknowledged(now: NIODeadline) {
        guard let delay = pingedAt.take().map({ now - $0 }) else { return }
        let bytes = exchange(&bytes, with: 0)
        // A quarter may have come before the ping, and another may await its update.
        guard bytes >= size / 3 else { return }
        if delay >= Self.harmlessDelay {
            let latest = Double(bytes) / Double(delay.nanoseconds)
            guard latest > Self.significantFactor * rate else { return }
            rate = latest
        }
        size = min(2 * size, Int(Int32.max))
    }
}
