// What clients ask of their streams: watch, cancel, progress.

extension WatchHub {
    /// Opens a stream without watchers.
    package func openStream(_ id: WatchStreamID) {
        guard streamSlots[id] == nil else { return }
        var stream = WatchStream()
        stream.id = id
        if let slot = freeStreams.popLast() {
            streams[Int(slot)] = stream
            streamSlots[id] = slot
        } else {
            streamSlots[id] = Int32(streams.count)
            streams.append(stream)
        }
    }

    /// Closes a stream and forgets its watchers, without a response to the client.
    ///
    /// This call, like all others, does nothing for a stream that is not open: the client may have disconnected.
    package func closeStream(_ id: WatchStreamID) {
        guard let slot = streamSlots.removeValue(forKey: id) else { return }
        streams[Int(slot)].progressRequested = false
        if streams[Int(slot)].unfinished != nil { endResponse(on: slot) }
        for watcher in streams[Int(slot)].watchers.values.sorted() { drop(watcher) }
        setPendingBytes(0, of: slot)
        for delivery in streams[Int(slot)].backlog { backlogMemory.count(delivery, -1) }
        streams[Int(slot)] = WatchStream()
        freeStreams.append(slot)
    }

    /// Starts a watch and answers with its id, or with a refusal under watch id -1.
    package func create(_ request: WatchCreate, on id: WatchStreamID) {
        guard let stream = streamSlots[id] else { return }
        guard request.startRevision >= 0 else {
            return refuse(stream, reason: "etcdserver: mvcc: required revision has been compacted")
        }
        guard let keys = WatchedKeys(request) else {
            return refuse(stream, reason: "mvcc: watcher range is empty")
        }
        guard table.count < options.maximumWatchers else {
            return refuse(stream, reason: "etcdserver: too many requests")
        }
        if request.watchID != 0, streams[Int(stream)].watchers[request.watchID] != nil {
            return refuse(stream, reason: "mvcc: duplicate watch ID provided on the WatchStream")
        }
        let watchID = request.watchID != 0 ? request.watchID : freeWatchID(stream)
        // A compaction may have overtaken the request.
        let earliest = min(compactedRevision - 1, currentRevision)
        let now = request.startRevision == 0 ? max(request.askedAt ?? currentRevision, earliest) : nil
        let needed = now.map { $0 + 1 } ?? request.startRevision
        let firstReport = now ?? request.startRevision
        let slot = table.insert(
            Watcher(
                keys: keys, watchID: watchID, needed: needed, firstReport: firstReport, stream: stream,
                traits: Watcher.Traits(request)))
        streams[Int(stream)].watchers[watchID] = slot
        if firstReport > currentRevision, let furthest = streams[Int(stream)].furthestReport {
            streams[Int(stream)].furthestReport = max(furthest, firstReport)
        }
        var head = ResponseHead(watchID: watchID)
        head.created = true
        // Clients that lose their connection resume from this revision.
        answer(stream, head, revision: now ?? max(currentRevision, request.askedAt ?? 0))
        if needed > currentRevision {
            insert(slot, index: syncedIndex)
        } else {
            streams[Int(stream)].laggingCount += 1
            slowWatcherCount += 1
            enrol(slot)
        }
        if now == nil, needed < compactedRevision { cancel(slot, compactedRevision: compactedRevision) }
    }

    /// Refuses a watch that the server does not allow, for example for lack of permission.
    package func refuse(on id: WatchStreamID, reason: String) {
        guard let stream = streamSlots[id] else { return }
        refuse(stream, reason: reason)
    }

    /// Ends a watch and tells its client, with a reason unless the client asked for it. An id that is not in use gets
    /// no response, as in etcd.
    package func cancel(watchID: Int64, on id: WatchStreamID, reason: String = "") {
        guard let stream = streamSlots[id], let slot = streams[Int(stream)].watchers[watchID] else { return }
        var head = ResponseHead(watchID: watchID)
        head.canceled = true
        head.cancelReason = reason
        end(slot, head)
    }

    /// Forgets a watcher and sends `head` to its client.
    func end(_ slot: Int32, _ head: ResponseHead, revision: Int64? = nil) {
        let stream = table[slot].stream
        // The response then ends the response that is in progress, so it must be the next thing sent.
        let goesFirst = streams[Int(stream)].unfinished?.watcher == slot
        drop(slot)
        answer(stream, head, revision: revision, goesFirst: goesFirst)
        release(stream)
    }

    /// The ids of a stream's watches, in ascending order, and what they watch, as ``WatchCreate`` has it.
    package func watches(of id: WatchStreamID) -> [(watchID: Int64, key: [UInt8], rangeEnd: [UInt8])] {
        guard let stream = streamSlots[id] else { return [] }
        return streams[Int(stream)].watchers.sorted { $0.key < $1.key }.map { watchID, slot in
            switch table[slot].keys {
            case .key(let key): (watchID, key, [])
            case .range(let start, let end): (watchID, start, end ?? [0])
            }
        }
    }

    /// Asks for a report of the revision that all watchers of the stream have reached, under watch id -1.
    ///
    /// The report is sent as soon as all of them are synced and the stream has room, so that it never overtakes an
    /// event. All requests until then get one report. As in etcd there is none when one of the watchers waits for a
    /// later revision.
    ///
    /// - Parameter askedAt: the store's revision when the client asked. Readers see a revision before the hub gets its
    ///   changes, so the report waits for them: it must not be behind what the client has read.
    package func requestProgress(on id: WatchStreamID, askedAt: Int64 = 0) {
        guard let stream = streamSlots[id] else { return }
        let before = streams[Int(stream)].progressAskedAt
        if askedAt > currentRevision, before <= currentRevision { awaitingRevision.append(stream) }
        streams[Int(stream)].progressAskedAt = max(before, askedAt)
        streams[Int(stream)].progressRequested = true
        reportProgressIfDue(stream)
    }

    /// Answers the progress requests that waited for the current revision.
    func reportAwaitedProgress() {
        guard !awaitingRevision.isEmpty else { return }
        for stream in awaitingRevision { reportProgressIfDue(stream) }
        awaitingRevision = awaitingRevision.filter { streams[Int($0)].progressAskedAt > currentRevision }
    }

    /// Reports the current revision to the stream's watchers that asked for it (`progress_notify`), are synced and were
    /// sent no event since the last tick. A watcher that starts at a later revision gets no report before that.
    package func progressTick(on id: WatchStreamID) {
        guard let stream = streamSlots[id], !streams[Int(stream)].isHeld else { return }
        for watchID in streams[Int(stream)].watchers.keys.sorted() {
            guard let slot = streams[Int(stream)].watchers[watchID] else { continue }
            let watcher = table[slot]
            table[slot].traits.remove(.busy)
            guard watcher.traits.contains(.progressNotify), !watcher.traits.contains(.busy) else { continue }
            guard watcher.place == .index(UInt8(syncedIndex)), watcher.firstReport <= currentRevision else { continue }
            let header = headers.header(revision: currentRevision)
            queue(
                .progress(wasRequested: false), on: stream, watchID,
                head: ResponseHead(watchID: watchID).encoded(header: header))
        }
    }

    /// Records that deliveries of `bytes` in total have left the stream's buffer. Once enough have, its set-aside
    /// watchers continue.
    package func streamWritten(_ id: WatchStreamID, bytes: Int) {
        guard let stream = streamSlots[id] else { return }
        let pending = max(0, streams[Int(stream)].pendingBytes - max(0, bytes))
        setPendingBytes(pending, of: stream)
        let replayBytes = streams[Int(stream)].bytesThroughReplay
        streams[Int(stream)].bytesThroughReplay = max(0, replayBytes - max(0, bytes))
        guard pending <= allowance / 2, drainBacklog(of: stream) else {
            if replayBytes > 0, bytes >= replayBytes { release(stream) }
            return
        }
        unblock(stream)
    }

    func unblock(_ stream: Int32) {
        let wasBlocked = exchange(&streams[Int(stream)].flow, with: .open) != .open
        if streams[Int(stream)].unfinished != nil {
            if wasBlocked { continuing.append(stream) }
        } else if wasBlocked || streams[Int(stream)].setAside.count > 0 {
            release(stream)
        }
    }

    /// Sends the waiting responses while the stream has room, and then lets its watchers continue.
    func release(_ stream: Int32) {
        var sent = 0
        while sent < streams[Int(stream)].held.count, !streams[Int(stream)].isHeld {
            send(streams[Int(stream)].held[sent], on: stream)
            sent += 1
        }
        streams[Int(stream)].held.removeFirst(sent)
        guard !streams[Int(stream)].isHeld else { return }
        var slots = streams[Int(stream)].setAside.members(in: table)
        // The first scan takes the room. Short replays end soon, and long ones do not starve, if they go first in turn.
        let replays = slots.indices.filter { isReplay(table[slots[$0]].needed) }
        let order: Int64 = streams[Int(stream)].isTurnOfLongestReplay ? 1 : -1
        if let first = replays.min(by: { order * table[slots[$0]].needed < order * table[slots[$1]].needed }) {
            slots.insert(slots.remove(at: first), at: 0)
            streams[Int(stream)].isTurnOfLongestReplay.toggle()
        }
        for slot in slots {
            streams[Int(stream)].setAside.remove(slot, in: &table)
            enrol(slot)
        }
        reportProgressIfDue(stream)
    }

    /// Whether responses on the stream wait for its client to read. Until it does, no more of its requests should be
    /// taken.
    package func isHolding(_ id: WatchStreamID) -> Bool {
        streamSlots[id].map { !streams[Int($0)].held.isEmpty } ?? false
    }

    /// Answers a progress request once nothing prevents it any more.
    func reportProgressIfDue(_ stream: Int32) {
        guard streams[Int(stream)].progressRequested, streams[Int(stream)].laggingCount == 0,
            !streams[Int(stream)].isHeld, streams[Int(stream)].progressAskedAt <= currentRevision
        else { return }
        streams[Int(stream)].progressRequested = false
        guard furthestReport(on: stream) <= currentRevision else { return }
        let head = ResponseHead(watchID: ResponseHead.noWatcher)
        queue(
            .progress(wasRequested: true), on: stream, head.watchID,
            head: head.encoded(header: headers.header(revision: currentRevision)))
    }

    /// The first revision that a report to all watchers of the stream may name.
    private func furthestReport(on stream: Int32) -> Int64 {
        if let known = streams[Int(stream)].furthestReport { return known }
        let furthest = streams[Int(stream)].watchers.values.reduce(0) { max($0, table[$1].firstReport) }
        streams[Int(stream)].furthestReport = furthest
        return furthest
    }

    private func refuse(_ stream: Int32, reason: String) {
        var head = ResponseHead(watchID: ResponseHead.noWatcher)
        head.created = true
        head.canceled = true
        head.cancelReason = reason
        answer(stream, head)
    }

    private func freeWatchID(_ stream: Int32) -> Int64 {
        var id = streams[Int(stream)].nextID
        while streams[Int(stream)].watchers[id] != nil { id += 1 }
        streams[Int(stream)].nextID = id + 1
        return id
    }
}

extension Watcher.Traits {
    /// The traits that a request asks for.
    init(_ request: WatchCreate) {
        self = []
        if request.excludesPuts { insert(.excludesPuts) }
        if request.excludesDeletes { insert(.excludesDeletes) }
        if request.previousKeyValue { insert(.previousKeyValue) }
        if request.fragments { insert(.fragments) }
        if request.progressNotify { insert(.progressNotify) }
    }
}
