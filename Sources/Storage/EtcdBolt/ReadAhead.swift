import CEtcdShims
import EtcdDisk

/// Prefetches the leaves that a cursor will reach next.
///
/// A file that is not in the system's cache is otherwise read one page at a time, each after the other. The branch above says where
/// the leaves are, however they are scattered; their length is taken to be that of the leaf at hand.
struct ReadAhead {
    /// Between this many bytes and twice as many are prefetched: few enough that the log does not wait long for the
    /// disk.
    private static let distance = 128 << 10

    /// So much of the next leaf is also fetched into the processor's cache, a line at a time.
    private static let (head, line) = (4096, 64)

    private var branch: UInt64?
    /// The first child of `branch` that has not been prefetched.
    private var next = 0
    private var assumedBytes = 0

    /// The cursor has come to `leaf`, which is child `index` of `parent`.
    mutating func reached(_ leaf: PageView, child index: Int, of parent: PageView, in space: PageSpace) {
        if branch != parent.id || next <= index {
            (branch, next, assumedBytes) = (parent.id, index + 1, space.pageSize)
        }
        if leaf.byteCount > assumedBytes {
            let start = leaf.base - space.base
            space.mapping.willRead(start..<start + leaf.byteCount)
        }
        if index + 1 < parent.count, parent.child(index + 1) < space.pageCount {
            let start = space.base + Int(parent.child(index + 1)) * space.pageSize
            for offset in stride(from: 0, to: Self.head, by: Self.line) { etcd_prefetch(start + offset) }
        }
        let leaves = max(1, Self.distance / leaf.byteCount)
        guard next - index <= leaves else { return }
        assumedBytes = leaf.byteCount
        var run = 0..<0
        while next < min(parent.count, index + 2 * leaves) {
            // A damaged branch is reported when the cursor gets there.
            let start = Int(min(parent.child(next), space.pageCount)) * space.pageSize
            let end = min(start + assumedBytes, Int(space.pageCount) * space.pageSize)
            if start >= run.lowerBound && start <= run.upperBound {
                run = run.lowerBound..<max(end, run.upperBound)
            } else {
                space.mapping.willRead(run)
                run = start..<end
            }
            next += 1
        }
        space.mapping.willRead(run)
    }
}
