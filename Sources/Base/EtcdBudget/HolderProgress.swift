/// Tells whether a client that holds memory still sends or reads what the memory is for.
///
/// Its owner counts the seconds by a timer and does not read them from a clock, so that a pause of the server is not held against
/// its clients.
package struct HolderProgress: Sendable {
    /// Moving this many bytes is progress, and a trickle is not. 5,000 clients that share a link of 2 MB/s all make progress.
    package static let step = 1 << 10
    /// A holder has stalled after this long without progress. That leaves room for some retransmissions on a long link.
    package static let stallSeconds = 5

    /// What a client must send in that time to keep `held` bytes of a memory of `limit` bytes that is used up.
    ///
    /// All holders together must send 2 MiB at most, a fifth of what a link of 2 MB/s carries. So uploads that only share such a link
    /// keep their memory, and a few that are much slower cannot keep it from fast ones.
    package static func step(holding held: Int, of limit: Int) -> Int { max(step, held / max(8, limit / (2 << 20))) }

    /// The total at the last progress.
    private var mark: Int
    private var idleSeconds = 0

    /// - Parameter total: how many bytes the client has moved so far.
    package init(total: Int = 0) { mark = total }

    package mutating func countSecond(total: Int, step: Int = HolderProgress.step) {
        if total - mark >= step { self = Self(total: total) } else { idleSeconds += 1 }
    }

    package func isStalled(total: Int, step: Int = HolderProgress.step) -> Bool {
        idleSeconds >= Self.stallSeconds && total - mark < step
    }
}
