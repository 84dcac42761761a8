// How lagging watchers get what a compaction is about to take: it is read into their streams' backlogs, as far as those have room.
// etcd fills its own with every replay, so that live events wait behind it whether a compaction comes or not.

/// The store as it was before a compaction.
struct CompactedHistory {
    var history: any WatchHistory
    /// The last revision to read from it.
    var through: Int64
}

extension WatchHub {
    /// Whether ``follow(_:)`` is due now and then, even without a step.
    package var readsCompactedHistory: Bool { !compacted.isEmpty }

    /// The store was compacted at `revision`, or replaced by one that is. The hub must be told of each such case, in order.
    package func compact(at revision: Int64, before history: any WatchHistory) {
        guard revision > compactedRevision else { return }
        compactedRevision = revision
        guard table.count > 0 else { return }
        compacted.append(CompactedHistory(history: history, through: min(revision, history.currentRevision)))
        for stream in streams.indices where streams[stream].isBlocked || streams[stream].laggingCount > 0 {
            if backlogHasRoom(Int32(stream)) { unblock(Int32(stream)) }
        }
    }

    /// Releases the old views that are read no more, or cost too much. Returns the view for the next step: the newest one whose
    /// compactions the hub knows.
    package func follow(_ newest: any WatchHistory) -> (any WatchHistory)? {
        while let old = compacted.first, !isReading(through: old.through) || !mayKeep(old.history, beside: newest) {
            compacted.removeFirst()
        }
        return newest.compactedRevision > compactedRevision ? compacted.last?.history : newest
    }

    /// An old view keeps the pages that are freed, so the file may grow instead.
    private func mayKeep(_ old: any WatchHistory, beside newest: any WatchHistory) -> Bool {
        let room = options.quota > 0 ? max(0, options.quota - old.fileSize) : .max
        return newest.fileSize - old.fileSize <= min(options.growthByteLimit, room / 4)
    }

    /// Whether a watcher needs a revision up to this one, and does not wait for its client.
    private func isReading(through revision: Int64) -> Bool {
        func needs(_ list: WatcherList) -> Bool { list.members(in: table).contains { table[$0].needed <= revision } }
        return currentRevision < revision || scans.contains { $0.cursor <= revision } || needs(waiting)
            || streams.contains { !$0.isBlocked && ($0.unfinished?.revision ?? .max <= revision || needs($0.setAside)) }
    }

    /// The view in which to read from `revision` on.
    func view(from revision: Int64, newest: any WatchHistory) -> any WatchHistory {
        compacted.first { revision <= $0.through }?.history ?? newest
    }
}
