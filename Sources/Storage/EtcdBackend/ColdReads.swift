import EtcdBolt

// For a file that the system's cache does not hold.
extension BackendView {
    /// See ``Database/isCold``.
    package var isCold: Bool { file.keyBucket.isCold }

    /// Whether the change can be read without waiting for the disk.
    package func isCached(_ change: RevisionKey) -> Bool {
        change.main > firstUncommitted || change.withBytes { file.keyBucket.isCached($0) }
    }

    /// See ``Residency/isCached(_:ask:)``.
    package func isCached(read hash: UInt64, ask: () -> Bool) -> Bool {
        file.keyBucket.residency.isCached(hash, ask: ask)
    }

    package func forgetWhatIsCached() { file.keyBucket.residency.beginPeriod() }

    /// Reads the leaves of `changes` together.
    package func fetch(_ changes: [(key: RevisionKey, bytes: Int)]) { file.keyBucket.fetching?.fetch(changes) }
}

extension LeafFetching {
    func fetch(_ changes: [(key: RevisionKey, bytes: Int)]) {
        var leaves: [UInt64] = []
        for (key, bytes) in changes {
            guard let leaf = key.withBytes(leaf), leaf != leaves.last else { continue }
            begin(leaf, withValueOf: bytes)
            leaves.append(leaf)
        }
        for leaf in leaves { complete(leaf) }
    }
}
