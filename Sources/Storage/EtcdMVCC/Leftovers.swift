import EtcdBackend
import EtcdDisk

/// An index in the former format may have been saved in the middle of a compaction. The database then keeps records
/// that no later compaction removes, and a full scan mistakes deleted keys for live ones. Only that index can tell them
/// apart.
extension SavedIndex {
    /// The records that such an index has forgotten; none if there is no such index.
    ///
    /// The index is matched by its contents and not by the database's time, so that a copy, a defragmentation or an
    /// interrupted start changes nothing. Nil if it is damaged, or differs from the database in any other record.
    package func leftovers(in backend: Backend) throws(BackendError) -> [RevisionKey]? {
        var former: Restoration?
        do throws(DiskError) {
            guard disk.exists(path) else { return [] }
            let file = try disk.open(path, .read)
            defer { file.close() }
            let bytes = try file.read(at: 0, count: Head.size)
            guard Format(bytes) == .former else { return [] }
            if let head = Head(bytes) { former = try read(file, after: head) }
        } catch {
            throw .disk(error)
        }
        guard let former else { return nil }
        defer { withExtendedLifetime(former) {} }
        let comparison = try IndexComparison(
            former.index.reader, with: backend.view(), compactedRevision: former.compactedRevision)
        return comparison.hasSameChanges ? comparison.leftovers : nil
    }

    /// Removes them, and returns how many there were.
    func removeLeftovers(from backend: Backend) throws(StoreError) -> Int? {
        guard !backend.isReadOnly else { return 0 }
        do throws(BackendError) {
            guard let leftovers = try leftovers(in: backend) else { return nil }
            for key in leftovers { backend.deleteKeyValue(key) }
            // Before the index is removed.
            if !leftovers.isEmpty { try backend.commitNow() }
            return leftovers.count
        } catch {
            throw .backend(error)
        }
    }
}
