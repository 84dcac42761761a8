import EtcdBudget

// How responses get to a stream: at once, or through its backlog while its client has much to read.

extension WatchHub {
    /// Puts a response into the output and counts it against its stream's limit.
    func queue(
        _ content: WatchDelivery.Content, on stream: Int32, _ watchID: Int64, head: [UInt8], body: [UInt8] = [],
        eventCount: Int = 0
    ) {
        guard let id = streams[Int(stream)].id else { return }
        let delivery = WatchDelivery(
            stream: id, watchID: watchID, eventCount: eventCount, head: head, body: body, content: content)
        send(delivery, on: stream)
    }

    /// Answers a request. While the stream is full the response waits, after the others unless it `goesFirst`.
    func answer(_ stream: Int32, _ head: ResponseHead, revision: Int64? = nil, goesFirst: Bool = false) {
        guard let id = streams[Int(stream)].id else { return }
        let header = headers.header(revision: revision ?? currentRevision)
        let delivery = WatchDelivery(
            stream: id, watchID: head.watchID, eventCount: 0, head: head.encoded(header: header), body: [],
            content: head.canceled && !head.created ? .cancellation : .answer)
        if head.created, passEvents(with: delivery, on: stream) { return }
        guard !streams[Int(stream)].isHeld, streams[Int(stream)].held.isEmpty else {
            let place = goesFirst ? 0 : streams[Int(stream)].held.count
            return streams[Int(stream)].held.insert(delivery, at: place)
        }
        send(delivery, on: stream)
    }

    /// Puts `delivery` ahead of the other watchers' events at the end of the backlog, as in etcd. As many responses may pass as wait.
    private func passEvents(with delivery: WatchDelivery, on stream: Int32) -> Bool {
        let backlog = streams[Int(stream)].backlog
        guard backlog.last?.hasWholeEvents == true, backlog.count < 2 * options.backlogResponses,
            streams[Int(stream)].held.isEmpty
        else { return false }
        streams[Int(stream)].backlog.insert(delivery, at: (backlog.lastIndex { !$0.hasWholeEvents } ?? -1) + 1)
        countInBacklog(delivery, of: stream, 1)
        return true
    }

    func send(_ delivery: WatchDelivery, on stream: Int32) {
        eventsSent += UInt64(delivery.eventCount)
        if streams[Int(stream)].isFull {
            streams[Int(stream)].backlog.append(delivery)
            countInBacklog(delivery, of: stream, 1)
        } else {
            emit(delivery, on: stream)
        }
        blockIfOutOfRoom(stream)
    }

    /// Blocks a full stream whose backlog takes no more. Returns whether the stream is blocked.
    @discardableResult
    func blockIfOutOfRoom(_ stream: Int32) -> Bool {
        if streams[Int(stream)].isFull, !streams[Int(stream)].isBlocked, !backlogHasRoom(stream) {
            streams[Int(stream)].flow = .blocked
            options.ledger.note(.laggingWatcher)
        }
        return streams[Int(stream)].isBlocked
    }

    /// The number of responses is limited only while the history still has their events.
    func backlogHasRoom(_ stream: Int32) -> Bool {
        guard options.rules.has(.laggingWatcher) else { return true }
        guard backlogMemory.bytes < options.backlogByteLimit, streams[Int(stream)].flow != .evicted else {
            return false
        }
        return streams[Int(stream)].backlog.count < options.backlogResponses || !compacted.isEmpty
    }

    func countInBacklog(_ delivery: WatchDelivery, of stream: Int32, _ change: Int) {
        backlogMemory.count(delivery, change)
        streams[Int(stream)].backlogBytes += change * delivery.charge
    }

    private func emit(_ delivery: WatchDelivery, on stream: Int32) {
        output.append(delivery)
        setPendingBytes(streams[Int(stream)].pendingBytes + delivery.charge, of: stream)
        let pending = streams[Int(stream)].pendingBytes
        streams[Int(stream)].isFull = pending > allowance
    }

    /// Sends the backlog of a stream that has room again. Returns whether room is left.
    func drainBacklog(of stream: Int32) -> Bool {
        streams[Int(stream)].isFull = false
        var sent = 0
        while !streams[Int(stream)].isFull, sent < streams[Int(stream)].backlog.count {
            let delivery = streams[Int(stream)].backlog[sent]
            countInBacklog(delivery, of: stream, -1)
            emit(delivery, on: stream)
            sent += 1
        }
        streams[Int(stream)].backlog.removeFirst(sent)
        // The array may have grown long, and its capacity is not counted.
        if streams[Int(stream)].backlog.isEmpty { streams[Int(stream)].backlog = [] }
        return !streams[Int(stream)].isFull
    }

    /// What a stream may have unwritten. Events do not wait for the memory of responses, so a crowd of slow streams must not fill it:
    /// together they may have as much unwritten as they may have in backlogs.
    var allowance: Int { min(options.streamByteLimit, options.backlogByteLimit / max(1, busyStreams)) }

    func setPendingBytes(_ count: Int, of stream: Int32) {
        let before = exchange(&streams[Int(stream)].pendingBytes, with: count)
        if before == 0 || count < before { streams[Int(stream)].lastProgress = now }
        pendingBytes += count - before
        busyStreams += count.signum() - before.signum()
    }
}
