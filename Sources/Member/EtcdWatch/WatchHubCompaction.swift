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
    /// How often the cost and the readers of old views are checked, in milliseconds: well within the time for which a compaction
    /// waits for one.
    package static let reviewInterval: Int64 = 100

    /// Whether ``follow(_:)`` is due now and then, even without a step.
    package var readsCompactedHistory: Bool { !compacted.isEmpty }

    /// The store was compacted at `revision`, or replaced by one that is. The hub must be told of each such case, in order.
    package func compact(at revision: Int64, before history: any WatchHistory) {
        guard revision > compactedRevision else { return }
        compactedRevision = revision
        guard table.count > 0 else { return }
        compacted.append(CompactedHistory(history: history, through: min(revision, history.currentRevision)))
        nextReview = now
        for stream in streams.indices where streams[stream].isBlocked || streams[stream].laggingCount > 0 {
            if backlogHasRoom(Int32(stream)) { unblock(Int32(stream)) } else { blockIfOutOfRoom(Int32(stream)) }
        }
    }

    /// Releases the old views that are read no more, or cost too much. Returns the view for the next step: the newest one whose
    /// compactions the hub knows.
    package func follow(_ newest: any WatchHistory) -> (any WatchHistory)? {
        while let old = compacted.first {
            if now >= nextReview || !isReading(old) { review(old, beside: newest) }
            if isReading(old) {
                if growth(since: old, to: newest) <= allowedGrowth(for: old) { break }
                options.ledger.note(.compactedHistory)
            }
            compacted.removeFirst()
        }
        return newest.compactedRevision > compactedRevision ? compacted.last?.history : newest
    }

    /// Searches all streams, which is too dear for every turn.
    private func review(_ old: CompactedHistory, beside newest: any WatchHistory) {
        nextReview = now + Self.reviewInterval
        reviewCount += 1
        makeRoomForCompactedEvents(isViewEnding: growth(since: old, to: newest) > allowedGrowth(for: old) / 2)
        latestReader = streams.indices.lazy.filter { self.isReading(old, on: self.streams[$0]) }
            .max { streams[$0].lastProgress < streams[$1].lastProgress }
    }

    private func growth(since old: CompactedHistory, to newest: any WatchHistory) -> Int {
        newest.fileSize - old.history.fileSize
    }

    /// An old view keeps the pages that are freed, so the file may grow instead.
    private func allowedGrowth(for old: CompactedHistory) -> Int {
        guard options.rules.has(.compactedHistory) else { return .max }
        let room = options.quota > 0 ? max(0, options.quota - old.history.fileSize) : .max
        return min(options.growthByteLimit, room / 4)
    }

    /// Whether a watcher needs a revision of `old`, and does not wait for a stalled client. Only right after a
    /// review does false mean that none does.
    private func isReading(_ old: CompactedHistory) -> Bool {
        currentRevision < old.through || scans.contains { $0.cursor <= old.through }
            || waiting.contains(in: table) { $0.needed <= old.through }
            || latestReader.map { isReading(old, on: streams[$0]) } == true
    }

    private func isReading(_ old: CompactedHistory, on stream: WatchStream) -> Bool {
        !(stream.isBlocked && isStalled(stream)) && needs(old, on: stream)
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
