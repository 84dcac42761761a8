/// Sends changes to watchers: matches each committed batch against all watchers, and serves those that lag from the
/// store's history.
///
/// A watcher is *synced* when it has got everything up to ``currentRevision``. Otherwise it lags: because it started in
/// the past, because its stream was full when an event came (it is then *set aside* and costs nothing but its row), or
/// because batches were dropped. A lagging watcher holds no events, only the revision that it needs next. Scans over
/// the history, each shared by many watchers, bring the lagging ones back (see ``catchUpStep(history:byteBudget:)``).
///
/// The hub has one owner, no locks and no clock. Its responses come out of ``drainOutput()``, in order per stream.
///
/// This is the place to begin reading the module. `WatchHubStreams.swift` has the clients' requests,
/// `WatchHubCatchUp.swift` the scans, `WatchHubBacklog.swift` the slow clients, `WatchHubEviction.swift` the stalled ones,
/// and `WatchHubFragments.swift` the responses that are sent in fragments.
package final class WatchHub {
    let options: WatchOptions
    var headers: HeaderEncoder
    var table = WatcherTable()
    var streams: [WatchStream] = []
    /// Of all streams.
    var pendingBytes = 0
    /// The streams that have some of those.
    var busyStreams = 0
    var backlogMemory = BacklogMemory()
    var freeStreams: [Int32] = []
    var streamSlots: [WatchStreamID: Int32] = [:]
    /// The synced watchers' index, those of the scans, and spare ones.
    var indexes: [WatcherIndex]
    var freeIndexes: [Int]
    var syncedIndex = 0
    var scans: [HistoryScan] = []
    /// The scan whose turn it is.
    var nextScan = 0
    /// Watchers for which no scan was free.
    var waiting = WatcherList()
    /// The streams that have room for the next fragment of their response.
    var continuing: [Int32] = []
    /// The streams whose progress reports wait for a revision that the store has shown and the hub has yet to get.
    var awaitingRevision: [Int32] = []
    var batch = EventBatch()
    var output: [WatchDelivery] = []
    var reads: [ColdRead] = []
    var cold = ColdResponses()
    var chains: [Int32] = []
    var compactedRevision: Int64
    /// Oldest first.
    var compacted: [CompactedHistory] = []
    /// When all streams are next searched for those that need these views.
    var nextReview: Int64 = 0
    /// How often they have been searched.
    var reviewCount = 0
    /// The stream that the last search found to read the oldest view, and to have made progress last.
    var latestReader: Int?

    /// The owner's time, in milliseconds.
    package var now: Int64 = 0

    /// The revision up to which synced watchers have got everything.
    package internal(set) var currentRevision: Int64
    /// The number of watchers that lag.
    package internal(set) var slowWatcherCount = 0
    /// The number of events delivered so far.
    package internal(set) var eventsSent: UInt64 = 0

    /// How often watchers were to leave a scan that waits for the disk.
    package internal(set) var splitCount = 0

    /// A hub without streams, for a store at `currentRevision`.
    package init(options: WatchOptions, currentRevision: Int64, compactedRevision: Int64 = 0) {
        self.options = options
        self.compactedRevision = compactedRevision
        self.currentRevision = currentRevision
        headers = HeaderEncoder(clusterID: options.clusterID, memberID: options.memberID)
        // One for the synced watchers, one per scan, and one that a gap can always take.
        let count = min(max(1, options.maximumScans), 200) + WatchOptions.splitScans + 2
        indexes = Array(repeating: WatcherIndex(), count: count)
        freeIndexes = Array((1..<count).reversed())
    }

    /// The number of open streams.
    package var streamCount: Int { streamSlots.count }

    /// The number of watchers.
    package var watcherCount: Int { table.count }

    /// The memory that the backlogs of all streams take.
    package var backlogBytes: Int { backlogMemory.bytes }

    /// Sets the Raft term that later responses carry.
    package func setTerm(_ raftTerm: UInt64) {
        headers.raftTerm = raftTerm
    }

    /// The number of responses that wait for ``drainOutput()``.
    package var outputCount: Int { output.count }

    /// Takes out the responses to send, in order per stream.
    package func drainOutput() -> [WatchDelivery] {
        defer { output = [] }
        return cold.pass(output)
    }

    /// Sends the changes of the next revisions to synced watchers.
    ///
    /// - Parameters:
    ///   - revision: The last revision of the batch.
    ///   - changes: The changes of all revisions after ``currentRevision`` up to `revision`, in order. Those of
    ///     revisions that the hub has already seen are ignored.
    ///   - history: The store at `revision` or later, for the values that were replaced.
    ///
    /// A batch that does not directly follow the last one is treated as the end of a gap.
    package func commit(revision: Int64, changes: [WatchChange], history: any WatchHistory) {
        guard revision > currentRevision else { return }
        let start = changes.firstIndex { $0.revision > currentRevision } ?? changes.endIndex
        guard joinsOn(changes[start...], through: revision) else {
            gap(currentRevision: revision)
            return
        }
        var (batchStart, revisionStart) = (start, start)
        for place in start..<changes.endIndex {
            if changes[place].revision != changes[revisionStart].revision {
                revisionStart = place
                if isBatchFull {
                    flush(revision: changes[place].revision - 1, history: history)
                    batchStart = place
                }
            }
            match(changes[place], index: syncedIndex, history: history)
            guard batchStart < revisionStart, batch.byteCount + batch.previousBytes > 2 * options.responseByteLimit
            else { continue }
            // This revision proves large. It goes alone, as in etcd: with the others it might be more than a client takes.
            batch.removeAll(in: &table)
            for change in changes[batchStart..<revisionStart] { match(change, index: syncedIndex, history: history) }
            flush(revision: changes[place].revision - 1, history: history)
            for change in changes[revisionStart...place] { match(change, index: syncedIndex, history: history) }
            batchStart = revisionStart
        }
        currentRevision = revision
        flush(revision: revision, history: history)
        reportAwaitedProgress()
    }

    /// Records that batches up to `currentRevision` were dropped, or that the store was replaced: every synced watcher
    /// reads what it missed from history.
    package func gap(currentRevision revision: Int64) {
        guard revision > currentRevision else { return }
        let missed = currentRevision + 1
        currentRevision = revision
        defer { reportAwaitedProgress() }
        guard indexes[syncedIndex].members.count > 0 else { return }
        becomeLagging(indexes[syncedIndex].members)
        if scans.count <= options.maximumScans, let spare = freeIndexes.popLast() {
            scans.append(HistoryScan(index: syncedIndex, cursor: missed))
            syncedIndex = spare
        } else if let scan = latestScan(atOrBefore: missed) {
            scans[scan].passengers += indexes[syncedIndex].members.members(in: table)
            move(all: syncedIndex, to: scans[scan].index, neededAtLeast: missed)
        }
    }

    /// Whether `changes` are those of every revision after the current one up to `revision`.
    private func joinsOn(_ changes: ArraySlice<WatchChange>, through revision: Int64) -> Bool {
        var last = currentRevision
        for change in changes {
            guard change.revision == last || change.revision == last + 1 else { return false }
            last = change.revision
        }
        return last == revision
    }

    var isBatchFull: Bool { batch.byteCount + batch.previousBytes > options.responseByteLimit }

    func isReplay(_ revision: Int64) -> Bool {
        currentRevision - revision > options.recentRevisions && revision > compacted.last?.through ?? 0
    }

    /// Whether a stream takes events of `revision` now. Other streams may have used up the memory since its last response.
    private func hasRoom(on stream: Int32, for revision: Int64) -> Bool {
        guard !streams[Int(stream)].isHeld, !blockIfOutOfRoom(stream) else { return false }
        // One response of a replay always has room, or live events that keep the stream full would starve it.
        guard isReplay(revision), streams[Int(stream)].bytesThroughReplay > 0 else { return true }
        return !streams[Int(stream)].isFull
    }

    /// Adds `change` to the batch for every watcher of an index that it concerns.
    func match(_ change: WatchChange, index: Int, history: any WatchHistory) {
        chains.removeAll(keepingCapacity: true)
        indexes[index].appendChains(of: change.key, to: &chains)
        guard !chains.isEmpty else { return }
        let unwanted: Watcher.Traits = change.isDelete ? .excludesDeletes : .excludesPuts
        var event: Int32 = -1
        for chain in chains {
            var slot = chain
            while slot >= 0 {
                let next = table[slot].nextSame
                if table[slot].needed <= change.revision, !table[slot].traits.contains(unwanted) {
                    if !hasRoom(on: table[slot].stream, for: change.revision) {
                        setAside(slot, needed: change.revision)
                    } else {
                        if event < 0 { event = batch.append(change) }
                        batch.add(event, to: slot, in: &table)
                        // Fragments after the first read theirs as they go.
                        if table[slot].traits.contains(.previousKeyValue),
                            !table[slot].traits.contains(.fragments) || table[slot].firstCell == table[slot].lastCell
                                || batch.byteCount + batch.previousBytes < options.fragmentBytes
                        {
                            batch.measurePrevious(of: event, in: history)
                        }
                    }
                }
                slot = next
            }
        }
    }

    /// Delivers the batch. A watcher whose stream is full by the time of its turn is set aside instead.
    func flush(revision: Int64, history: any WatchHistory) {
        guard !batch.touched.isEmpty else { return }
        let header = headers.header(revision: revision)
        var lastHead: (watchID: Int64, bytes: [UInt8]) = (0, ResponseHead(watchID: 0).encoded(header: header))
        for slot in batch.touched {
            let stream = table[slot].stream
            let first = batch.firstRevision(of: slot, in: table)
            guard hasRoom(on: stream, for: first) else {
                setAside(slot, needed: first)
                continue
            }
            defer { if isReplay(first) { streams[Int(stream)].noteReplay() } }
            let watchID = table[slot].watchID
            if watchID != lastHead.watchID {
                lastHead = (watchID, ResponseHead(watchID: watchID).encoded(header: header))
            }
            table[slot].traits.insert(.busy)
            let limit = options.fragmentBytes - lastHead.bytes.count
            if table[slot].traits.contains(.fragments), !batch.isWhole(for: slot, in: table, below: limit) {
                beginResponse(slot, revision: revision, history: history)
                continue
            }
            if let events = batch.coldEvents(of: slot, in: table, history: history),
                let id = streams[Int(stream)].id
            {
                cold.read(events, for: id)
                let delivery = WatchDelivery(
                    stream: id, watchID: watchID, eventCount: events.count, head: lastHead.bytes, body: [],
                    content: .events(from: first), cold: events, coldBytes: events.bytes)
                send(delivery, on: stream)
                continue
            }
            let (bytes, eventCount) = batch.body(of: slot, in: table, history: history)
            queue(.events(from: first), on: stream, watchID, head: lastHead.bytes, body: bytes, eventCount: eventCount)
        }
        batch.removeAll(in: &table)
    }
}
