import EtcdBackend

extension Store {
    /// Describes how the index and the revisions in memory differ from the database. Reads the whole `key` bucket,
    /// between two transactions and with no drop waiting for a commit. `leased` gets each key that is attached to a
    /// lease.
    package func findings(leased: (_ key: [UInt8], _ lease: Int64) -> Void) throws(BackendError) -> [String] {
        let comparison = try IndexComparison(
            index.reader, with: backend.view(), compactedRevision: compactedRevision, leased: leased)
        var findings = comparison.differences
        if comparison.leftovers.count != queuedDrops {
            findings.append(
                "the database has \(comparison.leftovers.count - queuedDrops) records that the index does not know")
        }
        var (live, garbage) = (0, 0)
        index.reader.forEach { _, record in
            if !record.pointee.current.isTombstone { live += 1 }
            garbage += record.pointee.garbageCount(at: finishedCompaction)
        }
        if live != keyCount { findings.append("the index counts \(keyCount) keys and has \(live)") }
        if garbage > 0 {
            findings.append(
                "the database has \(garbage) records that the compaction at revision \(finishedCompaction) should have removed"
            )
        }
        let finished = try Restoration.mark(backend, MetaKey.finishedCompactRevision) ?? -1
        let compacted = max(finished, try Restoration.mark(backend, MetaKey.scheduledCompactRevision) ?? -1)
        for (name, inMemory, stored) in [
            ("revision", currentRevision, max(comparison.newest, compacted)),
            ("compacted revision", compactedRevision, compacted),
            ("revision of the last finished compaction", finishedCompaction, finished),
        ] where inMemory != stored {
            findings.append("the \(name) is \(inMemory) by the index and \(stored) by the database")
        }
        return findings
    }
}
