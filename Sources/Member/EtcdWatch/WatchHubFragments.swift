// Responses in fragments: each is made when the stream has room for it, so that a revision may be larger than memory.

extension WatchHub {
    /// Sends a watcher's events in the batch as fragments, while its stream has room. The rest is read from history.
    func beginResponse(_ slot: Int32, revision: Int64, history: any WatchHistory) {
        let stream = table[slot].stream
        guard let id = streams[Int(stream)].id else { return }
        let limit = options.fragmentBytes - fragmentHead(slot, headerRevision: revision, isLast: false).count
        let withPrevious = table[slot].traits.contains(.previousKeyValue)
        var rest = table[slot].firstCell
        func remainder() -> UnfinishedResponse {
            let next = batch.change(at: rest)
            return UnfinishedResponse(watcher: slot, revision: next.revision, sub: next.sub, headerRevision: revision)
        }
        repeat {
            let content: WatchDelivery.Content =
                rest == table[slot].firstCell ? .firstFragment(from: remainder().revision) : .laterFragment(remainder())
            let count = batch.selectFragment(from: &rest, withPrevious: withPrevious, limit: limit, history: history)
            var delivery = WatchDelivery(
                stream: id, watchID: table[slot].watchID, eventCount: count,
                head: fragmentHead(slot, headerRevision: revision, isLast: rest < 0), body: [], content: content)
            if withPrevious, let events = batch.selectedColdEvents(history: history) {
                cold.read(events, for: id)
                (delivery.cold, delivery.coldBytes) = (events, events.bytes)
            } else {
                delivery.body = batch.selectedFragment(withPrevious: withPrevious, history: history)
            }
            send(delivery, on: stream)
            if rest < 0 { return }
        } while !streams[Int(stream)].isBlocked
        suspend(remainder(), on: stream)
    }

    /// Leaves the rest of a response to be read from history when its stream has room.
    func suspend(_ response: UnfinishedResponse, on stream: Int32) {
        setAside(response.watcher, needed: response.revision)
        removeFromPlace(response.watcher)
        streams[Int(stream)].unfinished = response
        streams[Int(stream)].unfinished?.fetch = nil
    }

    /// Whether a response that is in progress can continue with history up to this revision.
    func canContinue(through revision: Int64) -> Bool {
        continuing.contains { (streams[Int($0)].unfinished?.revision ?? .max) <= revision }
    }

    /// Sends the next fragment of the response whose turn it is. When that throws, it has had no effect.
    func continueNextResponse(newest: any WatchHistory) throws {
        guard let stream = continuing.first, let response = streams[Int(stream)].unfinished,
            let id = streams[Int(stream)].id
        else { return }
        guard !blockIfOutOfRoom(stream) else {
            continuing.removeFirst()
            return
        }
        let slot = response.watcher
        let history = view(from: response.revision, newest: newest)
        guard history.compactedRevision <= response.revision else {
            return cancel(slot, compactedRevision: history.compactedRevision)
        }
        guard response.revision <= history.currentRevision else {
            // Other responses may need older revisions.
            return continuing.append(continuing.removeFirst())
        }
        let limit =
            options.fragmentBytes - fragmentHead(slot, headerRevision: response.headerRevision, isLast: false).count
        let fragment = NextFragment(watcher: table[slot], response: response, limit: limit, history: history)
        let found = try fragment.read(mayWait: response.fetch == .done)
        continuing.removeFirst()
        streams[Int(stream)].unfinished?.fetch = found == nil ? .underWay : nil
        guard let (bytes, eventCount, next) = found else {
            return reads.append(ColdRead(work: .fragment(id, fragment)))
        }
        table[slot].traits.insert(.busy)
        let head = fragmentHead(slot, headerRevision: response.headerRevision, isLast: next == nil)
        queue(
            .laterFragment(response), on: stream, table[slot].watchID, head: head, body: bytes, eventCount: eventCount)
        if let next {
            streams[Int(stream)].unfinished?.sub = next
            if !streams[Int(stream)].isBlocked { continuing.append(stream) }
        } else {
            streams[Int(stream)].unfinished = nil
            table[slot].needed = response.revision + 1
            enrol(slot)
            release(stream)
        }
    }

    /// Forgets what is left of the response that is in progress on a stream.
    func endResponse(on stream: Int32) {
        streams[Int(stream)].unfinished = nil
        continuing.removeAll { $0 == stream }
    }

    private func fragmentHead(_ slot: Int32, headerRevision: Int64, isLast: Bool) -> [UInt8] {
        var head = ResponseHead(watchID: table[slot].watchID)
        head.fragment = !isLast
        return head.encoded(header: headers.header(revision: headerRevision))
    }
}

/// Where a response continues.
struct NextFragment: Sendable {
    var watcher: Watcher
    var response: UnfinishedResponse
    /// Its events stay below this many bytes, unless there is only one.
    var limit: Int
    var history: any WatchHistory

    /// Its events, and the number of the change at which the one after it begins, if there is one.
    /// - Returns: nil if that would wait for the disk, and may not.
    func read(mayWait: Bool) throws -> (bytes: [UInt8], eventCount: Int, next: Int64?)? {
        let withPrevious = watcher.traits.contains(.previousKeyValue)
        var bytes: [UInt8] = []
        var (eventCount, sub) = (0, response.sub)
        var (isLast, isCold) = (true, false)
        try history.changes(of: response.revision, from: sub) { isDelete, stored in
            let change = try WatchChange(isDelete: isDelete, revision: response.revision, sub: sub, stored: stored)
            if watcher.wants(change) {
                isCold = withPrevious && !mayWait && !change.isCreate && history.coldCount(before: change) != nil
                if isCold { return false }
                let event = EventBatch.encode(change, withPrevious: withPrevious, history: history)
                if eventCount > 0, bytes.count + event.count >= limit {
                    isLast = false
                    return false
                }
                bytes += event
                eventCount += 1
            }
            sub += 1
            return true
        }
        return isCold ? nil : (bytes, eventCount, isLast ? nil : sub)
    }
}

extension Watcher {
    /// Whether the watcher's keys and filters include a change.
    fileprivate func wants(_ change: WatchChange) -> Bool {
        !traits.contains(change.isDelete ? .excludesDeletes : .excludesPuts) && keys.contain(change.key)
    }
}
