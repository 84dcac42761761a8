import EtcdBudget

// How lagging watchers get what a compaction is about to take: it is read into their streams' backlogs, as far as those have room.
// A client that keeps reading gets the rest too, from the view before the compaction.
// etcd fills its own with every replay, so that live events wait behind it whether a compaction comes or not.

/// The store as it was before a compaction.
struct CompactedHistory {
    var history: any WatchHistory
    /// The last revision to read from it.
    var through: Int64

    func has(_ revision: Int64) -> Bool { revision <= through && revision >= history.compactedRevision }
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
            if backlogHasRoom(Int32(stream)) { unblock(Int32(stream)) } else { blockIfOutOfRoom(Int32(stream)) }
        }
    }

    /// Releases the old views that are read no more, or cost too much. Returns the view for the next step: the newest one whose
    /// compactions the hub knows.
    package func follow(_ newest: any WatchHistory) -> (any WatchHistory)? {
        makeRoomForCompactedEvents()
        while let old = compacted.first {
            if isReading(old) {
                if mayKeep(old.history, beside: newest) { break }
                options.ledger.note(.compactedHistory)
            }
            compacted.removeFirst()
        }
        return newest.compactedRevision > compactedRevision ? compacted.last?.history : newest
    }

    /// An old view keeps the pages that are freed, so the file may grow instead.
    private func mayKeep(_ old: any WatchHistory, beside newest: any WatchHistory) -> Bool {
        guard options.rules.has(.compactedHistory) else { return true }
        let room = options.quota > 0 ? max(0, options.quota - old.fileSize) : .max
        return newest.fileSize - old.fileSize <= min(options.growthByteLimit, room / 4)
    }

    /// Whether a watcher needs a revision of `old`, and does not wait for a stalled client.
    private func isReading(_ old: CompactedHistory) -> Bool {
        currentRevision < old.through || scans.contains { $0.cursor <= old.through }
            || waiting.contains(in: table) { $0.needed <= old.through }
            || streams.contains { !($0.isBlocked && isStalled($0)) && needs(old, on: $0) }
    }

    /// Whether a watcher that waits for room on `stream` continues with a revision of `old`.
    func needs(_ old: CompactedHistory, on stream: WatchStream) -> Bool {
        stream.unfinished.map { old.has($0.revision) } == true
            || stream.setAside.contains(in: table) { old.has($0.needed) }
    }

    /// The view in which to read from `revision` on.
    func view(from revision: Int64, newest: any WatchHistory) -> any WatchHistory {
        compacted.first { revision <= $0.through }?.history ?? newest
    }
}
