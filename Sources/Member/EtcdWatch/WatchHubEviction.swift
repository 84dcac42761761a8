import EtcdBudget

// Who loses its backlog when the memory for events is used up. While the history has their events, watchers lose nothing by waiting
// without memory. The same holds while the view before a compaction is kept for them. So it is taken from others only for events that
// are about to go with that view.

extension WatchHub {
    func isStalled(_ stream: WatchStream) -> Bool { now - stream.lastProgress >= options.stallMilliseconds }

    /// Lets the blocked streams that need compacted events continue, if need be at the cost of stalled ones.
    /// No batch may be in progress, since watchers move.
    /// - Parameter isViewEnding: whether the view will soon cost too much. Until then it is kept for a client that reads.
    func makeRoomForCompactedEvents(isViewEnding: Bool) {
        let claimants = streams.indices.filter { number in
            streams[number].flow == .blocked && compacted.contains { needs($0, on: streams[number]) }
        }
        if backlogMemory.bytes >= options.backlogByteLimit, options.rules.has(.stalledWatcher),
            let latest = claimants.max(by: { streams[$0].lastProgress < streams[$1].lastProgress }),
            isViewEnding || isStalled(streams[latest])
        {
            evictHolders(stalledBefore: streams[latest].lastProgress)
        }
        for stream in claimants.map(Int32.init) where backlogHasRoom(stream) { unblock(stream) }
    }

    /// Evicts the largest holders until a sixteenth of the memory is free, so that a crowd of small ones is not searched for each
    /// response. A holder never loses to a stream that has been stalled for longer, so two cannot evict each other.
    private func evictHolders(stalledBefore time: Int64) {
        let holders = streams.indices.filter {
            !streams[$0].backlog.isEmpty && isStalled(streams[$0]) && streams[$0].lastProgress < time
        }
        for stream in holders.sorted(by: { streams[$0].backlogBytes > streams[$1].backlogBytes }) {
            guard backlogMemory.bytes >= options.backlogByteLimit - options.backlogByteLimit / 16 else { return }
            evict(Int32(stream))
        }
    }

    /// Drops a stream's backlog. Each watcher falls back to the first event that was dropped, and answers wait for the client.
    private func evict(_ stream: Int32) {
        options.ledger.note(.stalledWatcher)
        let backlog = exchange(&streams[Int(stream)].backlog, with: [])
        for delivery in backlog {
            countInBacklog(delivery, of: stream, -1)
            eventsSent -= UInt64(delivery.eventCount)
        }
        let loss = LostResponses(backlog + streams[Int(stream)].held)
        streams[Int(stream)].flow = .evicted
        streams[Int(stream)].held = loss.answers
        streams[Int(stream)].bytesThroughReplay = 0
        if loss.hasRequestedProgress { streams[Int(stream)].progressRequested = true }
        // A response that was in progress had its latest fragments in the backlog, so the loss says where it continues.
        endResponse(on: stream)
        for (watchID, revision) in loss.firstRevisions.sorted(by: { $0.key < $1.key }) {
            if let slot = streams[Int(stream)].watchers[watchID] { setAside(slot, needed: revision) }
        }
        if let interrupted = loss.interrupted { suspend(interrupted.rest, on: stream) }
    }
}

/// What a client is still owed when the responses that waited for it are dropped.
private struct LostResponses {
    /// These cannot be made again, and are kept.
    private(set) var answers: [WatchDelivery] = []
    /// The first revision that each watch which still exists has lost, by its id.
    private(set) var firstRevisions: [Int64: Int64] = [:]
    /// The response of which the client has only the first fragments.
    private(set) var interrupted: (watchID: Int64, rest: UnfinishedResponse)?
    /// A report of progress would overtake the dropped events, so it is made again after them.
    private(set) var hasRequestedProgress = false

    init(_ responses: [WatchDelivery]) {
        if let first = responses.first, case .laterFragment(let rest) = first.content {
            interrupted = (first.watchID, rest)
        }
        for response in responses {
            switch response.content {
            case .answer: answers.append(response)
            case .cancellation: noteCancellation(response)
            case .progress(let wasRequested): hasRequestedProgress = hasRequestedProgress || wasRequested
            case .events(let revision), .firstFragment(let revision):
                if firstRevisions[response.watchID] == nil { firstRevisions[response.watchID] = revision }
            case .laterFragment: break
            }
        }
    }

    private mutating func noteCancellation(_ response: WatchDelivery) {
        // A later watch may have the same id.
        firstRevisions[response.watchID] = nil
        guard interrupted?.watchID == response.watchID else { return answers.append(response) }
        // It ends the response that the client is in the middle of, so nothing may come before it.
        interrupted = nil
        answers.insert(response, at: 0)
    }
}
