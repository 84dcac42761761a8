// How lagging watchers catch up.

/// A pass over the history for the watchers of one index.
struct HistoryScan {
    enum Fetch { case underWay, done }

    /// The index that holds them.
    var index: Int
    /// The first revision that the scan has not read.
    var cursor: Int64
    /// Of its next step from the disk, by a ``ColdRead``.
    var fetch: Fetch?
    /// Watchers that have joined ahead of the cursor, and may do better without it once it waits for the disk. Some may have left.
    var passengers: [Int32] = []
}

extension WatchHub {
    /// Whether there are lagging watchers that could continue.
    package var needsCatchUp: Bool {
        scans.contains { $0.fetch != .underWay } || !continuing.isEmpty || scanToSplit != nil
    }

    /// Takes out the reads that scans and responses wait for, each to be run and then to ``finish(_:)``.
    package func drainReads() -> [ColdRead] { cold.drainReads() + exchange(&reads, with: []) }

    package func finish(_ read: ColdRead) {
        switch read.work {
        case .events(let stream, _): cold.finishRead(for: stream)
        case .history(let scan, _, _):
            if let place = scans.firstIndex(where: { $0.index == scan.index }) { scans[place].fetch = .done }
        case .fragment(let id, _):
            guard let stream = streamSlots[id], streams[Int(stream)].unfinished?.fetch == .underWay else { return }
            streams[Int(stream)].unfinished?.fetch = .done
            continuing.append(stream)
        }
    }

    /// Sends the next fragment of a response that is in progress, and reads a bounded part of history for one of the
    /// scans and delivers its events.
    ///
    /// Scans take turns. A watcher joins the scan that will be the first to reach the revision it needs, or starts one if that is far behind.
    /// When all scans are taken it waits for the next one to end. A scan that has reached ``currentRevision`` ends, and
    /// its watchers are synced.
    ///
    /// - Parameters:
    ///   - newest: The store's latest view. When it is behind the hub the scans stop at its end.
    ///   - byteBudget: About how many bytes of history to read.
    /// - Returns: Whether another step with the same view would make progress.
    /// - Throws: What the view throws, or a ``WatchHistoryError``; the step then ends after its last response.
    @discardableResult
    package func catchUpStep(history newest: any WatchHistory, byteBudget: Int = 1 << 20) throws -> Bool {
        let through = min(currentRevision, newest.currentRevision)
        try continueNextResponse(newest: newest)
        splitColdScans(newest: newest)
        guard let turn = nextTurn(through: through) else { return canContinue(through: through) }
        let history = view(from: scans[turn].cursor, newest: newest)
        let end = min(through, history.currentRevision)
        cancelCompacted(turn, compactedRevision: history.compactedRevision)
        if scans[turn].cursor <= end, indexes[scans[turn].index].members.count > 0 {
            // What is read goes out as one response.
            let bytes = pendingBytes > options.backlogByteLimit ? min(byteBudget, allowance) : byteBudget
            if scans[turn].fetch.take() == .done || history.isCached(from: scans[turn].cursor) {
                try read(turn, through: end, history: history, byteBudget: bytes)
            } else {
                scans[turn].fetch = .underWay
                reads.append(ColdRead(work: .history(scans[turn], history, bytes: max(1, bytes))))
            }
        }
        nextScan = turn + 1
        if scans[turn].cursor > currentRevision || indexes[scans[turn].index].members.count == 0 { finish(turn) }
        return nextTurn(through: through) != nil || scanToSplit != nil || canContinue(through: through)
    }

    /// Puts a lagging watcher that is in no list or index into one from which it will catch up.
    func enrol(_ slot: Int32) {
        let needed = table[slot].needed
        let isScanFree = scans.count < options.maximumScans && !freeIndexes.isEmpty
        // A scan that is far behind would make the watcher wait for another's replay.
        let detour = isScanFree ? max(options.recentRevisions, currentRevision - needed) : .max
        if let scan = latestScan(atOrBefore: needed), needed - scans[scan].cursor <= detour {
            insert(slot, index: scans[scan].index)
            if needed > scans[scan].cursor { scans[scan].passengers.append(slot) }
        } else if isScanFree, let index = freeIndexes.popLast() {
            scans.append(HistoryScan(index: index, cursor: needed))
            insert(slot, index: index)
        } else {
            table[slot].place = .waiting
            waiting.append(slot, in: &table)
        }
    }

    private var scanToSplit: Int? {
        freeIndexes.isEmpty ? nil : scans.firstIndex { $0.fetch == .underWay && !$0.passengers.isEmpty }
    }

    /// Watchers do not wait for the disk with a scan of another lane: those of each get a scan of their own, the nearest first.
    private func splitColdScans(newest: any WatchHistory) {
        while let number = scanToSplit {
            let (place, cursor) = (UInt8(scans[number].index), scans[number].cursor)
            let ahead = exchange(&scans[number].passengers, with: []).filter {
                table[$0].place == .index(place) && table[$0].needed > cursor
            }
            var lanes: [Int: [Int32]] = [:]
            for (needed, slots) in Dictionary(grouping: ahead, by: { table[$0].needed }).sorted(by: { $0.key < $1.key })
            {
                let isCached = view(from: needed, newest: newest).isCached(from: needed)
                lanes[isCached ? 0 : lane(from: needed), default: []] += slots
            }
            lanes[lane(from: cursor)] = nil
            for (_, slots) in lanes.sorted(by: { $0.key < $1.key }) { beginScan(of: slots) }
            splitCount += lanes.count
        }
    }

    /// Cached history is lane 0. Each further lane is twice as far behind, so all together read at most twice what the last does.
    private func lane(from revision: Int64) -> Int {
        Int64.bitWidth - max(1, currentRevision - revision).leadingZeroBitCount
    }

    /// The scan that will be the first to reach `revision`.
    func latestScan(atOrBefore revision: Int64) -> Int? {
        var best: Int?
        for (number, scan) in scans.enumerated() where scan.cursor <= revision {
            if let current = best, scans[current].cursor >= scan.cursor { continue }
            best = number
        }
        return best
    }

    /// The next scan in turn that can make progress with history up to this revision.
    private func nextTurn(through: Int64) -> Int? {
        for offset in 0..<scans.count {
            let number = (nextScan + offset) % scans.count
            let scan = scans[number]
            guard scan.fetch != .underWay else { continue }
            if scan.cursor <= through || scan.cursor > currentRevision || indexes[scan.index].members.count == 0 {
                return number
            }
        }
        return nil
    }

    private func read(_ turn: Int, through: Int64, history: any WatchHistory, byteBudget: Int) throws {
        let from = scans[turn].cursor
        let index = scans[turn].index
        var last = from
        var sub: Int64 = -1
        let next: Int64
        do {
            next = try history.changes(from: from, through: through, byteLimit: max(1, byteBudget)) {
                isDelete, revision, stored in
                guard revision >= last, revision <= through else {
                    throw WatchHistoryError.disorder(revision: revision)
                }
                let change = try WatchChange(
                    isDelete: isDelete, revision: revision, sub: revision == last ? sub + 1 : 0, stored: stored)
                if revision != last, isBatchFull {
                    flush(revision: currentRevision, history: history)
                    scans[turn].cursor = revision
                }
                (last, sub) = (revision, change.sub)
                match(change, index: index, history: history)
            }
            guard next > last else {
                throw WatchHistoryError.noProgress(from: from, next: next)
            }
        } catch {
            batch.removeAll(in: &table)
            throw error
        }
        flush(revision: currentRevision, history: history)
        scans[turn].cursor = min(next, through + 1)
    }

    /// Cancels the watchers of a scan that need revisions below the compacted one, and moves the scan past those
    /// revisions.
    private func cancelCompacted(_ turn: Int, compactedRevision: Int64) {
        let cursor = scans[turn].cursor
        guard cursor < compactedRevision else { return }
        // First, since the end of a watch lets others of its stream continue, which must not join a scan that skips their events.
        scans[turn].cursor = compactedRevision
        for slot in indexes[scans[turn].index].members.members(in: table)
        where max(table[slot].needed, cursor) < compactedRevision {
            cancel(slot, compactedRevision: compactedRevision)
        }
    }

    /// Ends a watch that needs compacted revisions.
    func cancel(_ slot: Int32, compactedRevision: Int64) {
        var head = ResponseHead(watchID: table[slot].watchID)
        head.canceled = true
        head.compactRevision = compactedRevision
        // etcd leaves the header's revision out of this one.
        end(slot, head, revision: 0)
    }

    /// Ends a scan: its watchers are synced, and waiting watchers may begin another one.
    private func finish(_ turn: Int) {
        let scan = scans.remove(at: turn)
        if nextScan > turn { nextScan -= 1 }
        let members = indexes[scan.index].members.members(in: table)
        if members.count > indexes[syncedIndex].members.count {
            move(all: syncedIndex, to: scan.index, neededAtLeast: 0)
            freeIndexes.append(syncedIndex)
            syncedIndex = scan.index
        } else {
            move(all: scan.index, to: syncedIndex, neededAtLeast: scan.cursor)
            freeIndexes.append(scan.index)
        }
        slowWatcherCount -= members.count
        for slot in members { streams[Int(table[slot].stream)].laggingCount -= 1 }
        for slot in members { reportProgressIfDue(table[slot].stream) }
        if scans.count <= options.maximumScans { beginScan(of: waiting.members(in: table)) }
    }

    private func beginScan(of slots: [Int32]) {
        guard !slots.isEmpty, let index = freeIndexes.popLast() else { return }
        var cursor = currentRevision + 1
        for slot in slots {
            cursor = min(cursor, table[slot].needed)
            removeFromPlace(slot)
            insert(slot, index: index)
        }
        scans.append(HistoryScan(index: index, cursor: cursor, passengers: slots))
    }
}
