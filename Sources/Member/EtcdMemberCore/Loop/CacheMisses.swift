import EtcdBackend

/// Decides when long reads of the store ask for their pages ahead of their use. That costs system calls, so it is done only while the
/// process reads from a disk at all.
package struct CacheMisses {
    /// How long the last read counts, in milliseconds: far longer than the pauses between the pages of a list.
    private static let memory: Int64 = 10_000

    private var reads = 0
    private var coldUntil = Int64.min

    package init() {}

    /// To be called at each tick, with the number of reads from disks so far.
    package mutating func note(reads count: Int, of backend: Backend, now: Int64) {
        if exchange(&reads, with: count) != count { coldUntil = now + Self.memory }
        backend.database.isCold = now < coldUntil
    }
}
