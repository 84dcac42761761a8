/// Tells whether a client that holds memory still sends or reads what the memory is for.
///
/// Its owner counts the seconds by a timer and does not read them from a clock, so that a pause of the server is not held against
/// its clients.
package struct HolderProgress: Sendable {
    /// Moving this many bytes is progress, and a trickle is not. 5,000 clients that share a link of 2 MB/s all make progress.
    package static let step = 1 << 10
    /// A holder has stalled after this long without progress. That leaves room for some retransmissions on a long link.
    package static let stallSeconds = 5

    /// The total at the last progress.
    private var mark: Int
    private var idleSeconds = 0

    /// - Parameter total: how many bytes the client has moved so far.
    package init(total: Int = 0) { mark = total }

    package mutating func countSecond(total: Int) {
        if total - mark >= Self.step { self = Self(total: total) } else { idleSeconds += 1 }
    }

    package func isStalled(total: Int) -> Bool { idleSeconds >= Self.stallSeconds && total - mark < Self.step }
}
