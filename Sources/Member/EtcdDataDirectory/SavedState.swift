import EtcdBolt
import EtcdDisk
import EtcdMVCC

/// The sizes at which a store changes its ways. The simulator makes them small, so that its stores take the paths of large ones.
package struct StoreThresholds: Sendable {
    package var savedIndex = SavedIndex.Sizes()
    package var savedFreeListBytes = SavedFreeList.usualLeastBytes
    package var dropQueue = Store.usualDropQueueLimit

    package init() {}
}

/// What a member that stops in good order leaves, so that its next start need not read the whole database. The files stand beside
/// the folders of snapshots and of the log, where other servers do not look.
package struct SavedState {
    package let index: SavedIndex
    package let freeList: SavedFreeList

    /// The files that belong to the database in the folder `snapshots`.
    package init(beside snapshots: String, on disk: any Disk, _ thresholds: StoreThresholds = StoreThresholds()) {
        let folder = snapshots.split(separator: "/", omittingEmptySubsequences: false).dropLast()
        func path(_ name: Substring) -> String { (folder + [name]).joined(separator: "/") }
        index = SavedIndex(disk: disk, path: path("index"), sizes: thresholds.savedIndex)
        freeList = SavedFreeList(disk: disk, path: path("free"), leastBytes: thresholds.savedFreeListBytes)
    }

    /// What an operator is to know of the index that an earlier version has saved.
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

    /// Saves what is worth it. The database of `store` will not change until it is opened again.
    package func save(_ store: Store) throws {
        // After damage the next start is to read everything, and not to forget it.
        guard store.backend.hasCommittedAll, store.backend.damage.first == nil else { return }
        try freeList.save(store.backend.database)
        try index.save(store)
    }
}
