/// A leaf of several pages that a commit has written again because it lost keys.
package struct MovedLeaf: Sendable {
    package let firstKey: [UInt8]
    let bytes: Int
}

extension WritableBucket {
    /// The bytes of free pages that leaves of `size` bytes can take.
    package func freeBytes(forLeavesOf size: Int) -> Int {
        Int(scope.database.freePages.freeCount(inRunsOf: UInt64(max(1, size / scope.pageSize)))) * scope.pageSize
    }

    /// Has the commit write again those of `leaves` that free pages can take.
    package func moveAgain(_ leaves: [MovedLeaf]) throws(BoltError) {
        var taken = 0
        for leaf in leaves.sorted(by: { $0.bytes > $1.bytes }) {
            guard freeBytes(forLeavesOf: leaf.bytes) > taken * leaf.bytes else { continue }
            taken += 1
            try leaf.firstKey.span.withUnsafeBytes { (key) throws(BoltError) in _ = try unfoldedLeaf(for: ByteView(key))
            }
        }
    }
}
