import EtcdBackend
import EtcdBolt
import EtcdDisk
import EtcdMVCC

/// The size thresholds of a store. The simulator makes them small, so that its stores take the code paths of large
/// ones.
package struct StoreThresholds: Sendable {
    package var savedIndex = SavedIndex.Sizes()
    package var savedFreeListBytes = SavedFreeList.usualLeastBytes
    package var checksums = ChecksumFile.Sizes()
    package var drops = DropLimits()

    package init() {}
}

/// What a member saves on a clean shutdown, so that its next start need not read the whole database. The files are
/// beside the snapshot and log directories, where other servers do not look.
package struct SavedState {
    package let index: SavedIndex
    package let freeList: SavedFreeList
    /// Unlike the others, these are kept up to date while the member runs.
    package let checksums: ChecksumFile

    /// The files that belong to the database in the folder `snapshots`.
    package init(beside snapshots: String, on disk: any Disk, _ thresholds: StoreThresholds = StoreThresholds()) {
        let folder = snapshots.split(separator: "/", omittingEmptySubsequences: false).dropLast()
        func path(_ name: Substring) -> String { (folder + [name]).joined(separator: "/") }
        index = SavedIndex(disk: disk, path: path("index"), sizes: thresholds.savedIndex)
        freeList = SavedFreeList(disk: disk, path: path("free"), leastBytes: thresholds.savedFreeListBytes)
        var checksums = ChecksumFile(disk: disk, path: path("checksums"), sizes: thresholds.checksums)
        checksums.owner = Incarnation(in: parentDirectory(of: snapshots), on: disk).read()
        self.checksums = checksums
    }

    /// A note for the operator about the index that an earlier version saved.
    static func note(onLeftovers store: Store) -> String? {
        let path = store.backend.path
        guard let count = store.removedLeftovers else {
            return
                "the key index that an earlier version saved does not fit \(path), so it cannot show whether deleted "
                + "keys were left there; compare the members' hashes, as the changelog says"
        }
        guard count > 0 else { return nil }
        return
            "removed \(count) compacted records that an earlier version had left in \(path); take a new backup, since "
            + "older ones of this member may have them"
    }

    /// Saves the state that is large enough to be worth it. The database of `store` will not change until it is opened
    /// again.
    package func save(_ store: Store) throws {
        // After damage, the next start must read everything, so that the damage is found again.
        guard store.backend.hasCommittedAll, store.backend.damage.first == nil else { return }
        try freeList.save(store.backend.database)
        try index.save(store)
    }
}
