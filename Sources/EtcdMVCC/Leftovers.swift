import EtcdBackend

/// An index in the former format may have been saved in the middle of a compaction. The database then keeps records that no later
/// compaction removes, and whoever reads it through takes deleted keys for live ones. Only that index can tell them apart.
extension SavedIndex {
    /// Removes such records, and returns how many. The index is no more than a witness: unless it agrees with the database in every
    /// other record, nothing is removed.
    func removeLeftovers(from backend: Backend) throws(StoreError) -> Int {
        guard !backend.isReadOnly else { return 0 }
        do throws(BackendError) {
            let leftovers = try leftovers(in: backend)
            guard !leftovers.isEmpty else { return 0 }
            for key in leftovers { backend.deleteKeyValue(key) }
            // In one commit, and before the index is removed: it fits no other state of the database.
            try backend.commitNow()
            return leftovers.count
        } catch {
            throw .backend(error)
        }
    }

    /// The records that a start removes.
    package func leftovers(in backend: Backend) throws(BackendError) -> [RevisionKey] {
        guard let former = try? read(.former, for: backend) else { return [] }
        defer { withExtendedLifetime(former) {} }
        let comparison = try IndexComparison(
            former.index.reader, with: backend.view(), compactedRevision: former.compactedRevision)
        return comparison.differences.isEmpty ? comparison.leftovers : []
    }
}
