// How lagging watchers get what a compaction is about to take: it is read into their streams' backlogs, as far as those have room.
// etcd fills its own with every replay, so that live events wait behind it whether a compaction comes or not.

/// The store as it was before a compaction.
struct CompactedHistory {
    var history: any WatchHistory
    /// The last revision to read from it.
    var through: Int64
}

extension WatchHub {
    /// Whether ``follow(_:)`` is due before each step, and now and then without one.
    package var followsStore: Bool { slowWatcherCount > 0 || lastView != nil }

    package var readsCompactedHistory: Bool { !compacted.isEmpty }

    /// Takes the store's newest view, and notices a compaction since the last one.
    package func follow(_ newest: any WatchHistory) {
        if let lastView, newest.compactedRevision > lastView.compactedRevision {
            compacted.append(
                CompactedHistory(history: lastView, through: min(newest.compactedRevision, lastView.currentRevision)))
            for stream in streams.indices where streams[stream].laggingCount > 0 && backlogHasRoom(Int32(stream)) {
                unblock(Int32(stream))
            }
        }
        // These may have asked after the compaction.
        for (stream, watchID) in exchange(&newcomers, with: []) {
            guard let slot = streams[Int(stream)].watchers[watchID], table[slot].needed < newest.compactedRevision,
                table[slot].place != .index(UInt8(syncedIndex))
            else { continue }
            cancel(slot, compactedRevision: newest.compactedRevision)
        }
        while let old = compacted.first, !isReading(through: old.through) || !mayKeep(old.history, beside: newest) {
            compacted.removeFirst()
        }
        lastView = slowWatcherCount > 0 ? newest : nil
    }

    /// Takes a view that came with changes. A compaction may follow before ``follow(_:)`` does.
    func remember(_ view: any WatchHistory) {
        guard slowWatcherCount > 0 else { return }
        if let lastView,
            lastView.compactedRevision != view.compactedRevision || lastView.currentRevision > view.currentRevision
        {
            return
        }
        lastView = view
    }

    /// An old view keeps the pages that are freed, so the file may grow instead.
    private func mayKeep(_ old: any WatchHistory, beside newest: any WatchHistory) -> Bool {
        let room = options.quota > 0 ? max(0, options.quota - old.fileSize) : .max
        return newest.fileSize - old.fileSize <= min(options.growthByteLimit, room / 4)
    }

    private func isReading(through revision: Int64) -> Bool {
        guard slowWatcherCount > 0 else { return false }
        return scans.contains { $0.cursor <= revision }
            || streams.contains { !$0.isBlocked && $0.unfinished?.revision ?? .max <= revision }
            || waiting.members(in: table).contains { table[$0].needed <= revision }
    }

    /// The view in which to read from `revision` on.
    func view(from revision: Int64, newest: any WatchHistory) -> any WatchHistory {
        compacted.first { revision <= $0.through }?.history ?? newest
    }
}
