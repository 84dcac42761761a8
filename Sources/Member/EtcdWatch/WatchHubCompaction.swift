// How lagging watchers get what a compaction is about to take: it is read into their streams' backlogs, as far as those have room.
// etcd fills its own with every replay, so that live events wait behind it whether a compaction comes or not.

/// The store as it was before a compaction.
struct CompactedHistory {
    var history: any WatchHistory
    /// The last revision to read from it.
    var through: Int64
    /// What may still be read. The view keeps the pages that the compaction frees, so it must go soon.
    var bytesLeft: Int
}

extension WatchHub {
    /// Whether ``follow(_:)`` is due before each step, and now and then without one.
    package var followsStore: Bool { slowWatcherCount > 0 || lastView != nil }

    package var readsCompactedHistory: Bool { compacted != nil }

    /// Takes the store's newest view, and notices a compaction since the last one.
    package func follow(_ newest: any WatchHistory) {
        if compacted == nil, let lastView, newest.compactedRevision > lastView.compactedRevision {
            compacted = CompactedHistory(
                history: lastView, through: min(newest.compactedRevision, lastView.currentRevision),
                bytesLeft: options.backlogByteLimit)
            for stream in streams.indices where streams[stream].setAside.count > 0 { release(Int32(stream)) }
        }
        // These may have asked after the compaction.
        for (stream, watchID) in exchange(&newcomers, with: []) {
            guard let slot = streams[Int(stream)].watchers[watchID], table[slot].needed < newest.compactedRevision,
                table[slot].place != .index(UInt8(syncedIndex))
            else { continue }
            cancel(slot, compactedRevision: newest.compactedRevision)
        }
        if let old = compacted, old.bytesLeft <= 0 || slowWatcherCount == 0 || !isReading(through: old.through) {
            compacted = nil
        }
        lastView = slowWatcherCount > 0 ? newest : nil
    }

    private func isReading(through revision: Int64) -> Bool {
        waiting.count > 0 || scans.contains { $0.cursor <= revision }
            || streams.contains { !$0.isBlocked && $0.unfinished?.revision ?? .max <= revision }
    }

    /// The view for a step of about `bytes` from `revision` on.
    func view(from revision: Int64, bytes: Int, newest: any WatchHistory) -> any WatchHistory {
        guard let old = compacted, revision <= old.through else { return newest }
        compacted?.bytesLeft -= bytes
        return old.history
    }
}
