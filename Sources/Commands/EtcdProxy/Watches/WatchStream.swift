import EtcdAPI
import EtcdBudget
import EtcdClient
import EtcdMessages
import EtcdRPC
import EtcdWatch
import EtcdWireFormat

/// A client's watch stream.
final class WatchStream: StreamHandler, WatchClient {
    /// How many bytes may be buffered for the client before its watches are paused.
    private static let pendingLimit = 4 << 20
    /// Beyond that, a stream takes as many responses as etcd's proxy buffers: a compaction cancels a paused watch. Their bytes
    /// count in the memory for responses, of which one stream must leave most to others.
    private static let backlogLimit = (responses: 1_024, bytes: ProxyServer.budget[.responses] / 4)
    /// The fragment size, for clients that accept fragments: gRPC clients' receive limit, less a margin.
    private static let fragmentBytes = 2 << 20
    /// Responses up to this size are batched into one write.
    private static let smallBytes = 1_024
    /// How many requests may be pending before reading pauses.
    private static let waitingLimit = 1_000
    /// The size limit of a watch's keys. On an oversized request, which may be as small as 512 KiB, a member ends the
    /// stream that all clients share.
    private static let keyLimit = 64 << 10
    /// A watch's approximate memory besides its keys.
    private static let watchOverhead = 512

    /// A pending request. Responses keep the order of requests, since clients may have no other way to match creations.
    private final class Step {
        var act: (() -> Void)?
        /// What it waits for.
        var lookup: RevisionRequests.Request?
        var placeholder: ClientWatch?
    }

    private let call: StreamCall
    private let lane: WatchLane
    private var watches: [Int64: ClientWatch] = [:]
    private let share: ClientShare
    /// How much of the client's quota this stream's watches use, including those not created yet.
    private var heldBytes = 0
    /// The pending progress request, while there is no watch.
    private var progress: Step?
    private var nextID: Int64 = 0
    private var steps: [Step] = []
    private var header = EncodedHeader(Etcd.ResponseHeader())
    private var isOver = false
    /// Small responses with their prefixes, until ``flush()``.
    private var packed = WireWriter()
    private var packedCount = 0
    /// The responses that were sent since the buffer is full.
    private var backlog = 0

    init(_ call: StreamCall, _ lane: WatchLane, _ share: ClientShare) {
        self.call = call
        self.lane = lane
        self.share = share
        lane.open(self)
    }

    // MARK: Requests

    func received(_ message: [UInt8]) {
        guard !isOver else { return }
        guard let request = try? Etcdserverpb_WatchRequest(serializedBytes: message) else {
            return finish(Status(.internal, "grpc: failed to unmarshal the received message"))
        }
        switch request.requestUnion {
        case .createRequest(let create): self.create(create)
        case .cancelRequest(let cancel): take { [unowned self] in self.cancel(cancel.watchID) }
        case .progressRequest: take { [unowned self] in lane.requestProgress(self) }
        case nil: break
        }
        countResponse()
        if !isOver, steps.count >= Self.waitingLimit || !hasRoom { call.pauseReading() }
    }

    private func take(_ act: @escaping () -> Void) {
        let step = Step()
        step.act = act
        steps.append(step)
        goOn()
    }

    private func goOn() {
        var done = 0
        while done < steps.count, !isOver, let act = steps[done].act {
            done += 1
            act()
        }
        steps.removeFirst(min(done, steps.count))
        if !isOver, steps.count < Self.waitingLimit, hasRoom { call.resumeReading() }
    }

    private func create(_ request: Etcdserverpb_WatchCreateRequest) {
        let keys = WatchedKeys(
            key: request.key.isEmpty ? [0] : [UInt8](request.key), rangeEnd: [UInt8](request.rangeEnd))
        guard keys.byteCount <= Self.keyLimit else {
            let status = Status(.invalidArgument, EtcdMessages.EtcdError.requestTooLarge.message)
            return take { [unowned self] in refuse(status.reason) }
        }
        guard hold(keys) else { return take { [unowned self] in refuse(Status.tooManyRequests.reason) } }
        let step = Step()
        steps.append(step)
        step.lookup = lane.askRevision(for: keys, isPast: request.startRevision > 0) {
            [weak self, weak step] result in
            guard let self, let step, !isOver else { return }
            if case .success(let now) = result, request.startRevision == 0, !keys.isEmpty {
                return awaitMember(step, request, keys, now)
            }
            step.act = { [unowned self] in answer(request, keys, result) }
            goOn()
        }
    }

    /// A watch from now on is confirmed only once a member has it, so that no compaction can come between.
    private func awaitMember(
        _ step: Step, _ request: Etcdserverpb_WatchCreateRequest, _ keys: WatchedKeys, _ now: Etcd.ResponseHeader
    ) {
        let placeholder = ClientWatch(placeholderFor: keys, next: Int64(now.revision) + 1)
        step.placeholder = placeholder
        lane.hold(placeholder) { [weak self, weak step] in
            guard let self, !isOver else { return }
            step?.act = { [unowned self] in
                var header = now
                header.revision = Int(placeholder.next) - 1
                answer(request, keys, .success(header))
                lane.remove(placeholder)
            }
            goOn()
        }
    }

    /// Responds to a create request after all earlier requests, since those determine which IDs are free.
    private func answer(
        _ request: Etcdserverpb_WatchCreateRequest, _ keys: WatchedKeys, _ result: RevisionRequests.Answer
    ) {
        switch result {
        case .success(let now):
            header = EncodedHeader(now)
            guard let fault = fault(in: request, keys) else {
                return begin(request, request.watchID != 0 ? request.watchID : freeID(), keys, now)
            }
            giveBack(keys)
            refuse(fault)
        case .failure(let error):
            giveBack(keys)
            let status = Status(error)
            // The client will try again, perhaps elsewhere.
            if status.code == .unavailable { finish(status) } else { refuse(status.reason) }
        }
    }

    private func hold(_ keys: WatchedKeys) -> Bool {
        guard share.watchBytes.take(keys.byteCount + Self.watchOverhead) else { return false }
        heldBytes += keys.byteCount + Self.watchOverhead
        return true
    }

    private func giveBack(_ keys: WatchedKeys) {
        share.watchBytes.giveBack(keys.byteCount + Self.watchOverhead)
        heldBytes -= keys.byteCount + Self.watchOverhead
    }

    /// Why a member would reject the request; nil if it is valid.
    private func fault(in request: Etcdserverpb_WatchCreateRequest, _ keys: WatchedKeys) -> String? {
        guard request.startRevision >= 0 else { return EtcdMessages.EtcdError.compacted.message }
        guard !keys.isEmpty else { return "mvcc: watcher range is empty" }
        if request.watchID != 0, watches[request.watchID] != nil {
            return "mvcc: duplicate watch ID provided on the WatchStream"
        }
        return nil
    }

    private func freeID() -> Int64 {
        while watches[nextID] != nil { nextID += 1 }
        defer { nextID += 1 }
        return nextID
    }

    private func begin(
        _ request: Etcdserverpb_WatchCreateRequest, _ id: Int64, _ keys: WatchedKeys, _ now: Etcd.ResponseHeader
    ) {
        var options: ClientWatch.Options = []
        if request.prevKv { options.insert(.previous) }
        if request.filters.contains(.noput) { options.insert(.noPuts) }
        if request.filters.contains(.nodelete) { options.insert(.noDeletions) }
        if request.progressNotify { options.insert(.progress) }
        if request.fragment { options.insert(.fragments) }
        let next = request.startRevision > 0 ? request.startRevision : Int64(now.revision) + 1
        let watch = ClientWatch(id: id, keys: keys, options: options, next: next, client: self)
        watches[id] = watch
        var head = ResponseHead(watchID: id)
        head.created = true
        call.send(header.response(head))
        lane.add(watch, revision: now.revision)
    }

    private func refuse(_ reason: String) {
        var head = ResponseHead(watchID: ResponseHead.noWatcher)
        head.created = true
        head.canceled = true
        head.cancelReason = reason
        call.send(header.response(head))
    }

    private func cancel(_ id: Int64) {
        guard let watch = watches.removeValue(forKey: id) else { return }
        giveBack(watch.keys)
        lane.remove(watch)
        var head = ResponseHead(watchID: id)
        head.canceled = true
        call.send(header.response(head))
    }

    // MARK: Responses

    private var pendingBytes: Int { call.pendingBytes + packed.bytes.count }

    private var hasRoom: Bool {
        pendingBytes < Self.pendingLimit
            || backlog <= Self.backlogLimit.responses && pendingBytes < Self.backlogLimit.bytes
    }

    private func countResponse() { backlog = pendingBytes < Self.pendingLimit ? 0 : backlog + 1 }

    func send(_ events: EncodedEvents, _ header: EncodedHeader, to watch: ClientWatch) -> Bool {
        countResponse()
        guard !isOver, hasRoom else { return false }
        self.header = header
        guard events.bytes.count > Self.smallBytes else {
            if packed.bytes.isEmpty { lane.flushLater(self) }
            header.appendMessage(to: watch.id, events.bytes, into: &packed)
            packedCount += 1
            return true
        }
        flush()
        guard watch.options.contains(.fragments), events.bytes.count > Self.fragmentBytes else {
            call.send(parts: [header.response(to: watch.id), events.bytes])
            return true
        }
        var head = ResponseHead(watchID: watch.id)
        let fragments = events.fragments(of: Self.fragmentBytes)
        for (number, fragment) in fragments.enumerated() {
            head.fragment = number < fragments.count - 1
            call.send(parts: [header.response(head), fragment])
        }
        return true
    }

    /// Sends the small responses.
    func flush() {
        guard !packed.bytes.isEmpty, !isOver else { return }
        call.send(framed: packed.bytes, count: packedCount)
        // The next event will need as much.
        packed = WireWriter(capacity: packed.bytes.count)
        packedCount = 0
    }

    func report(_ header: EncodedHeader, to watch: ClientWatch) {
        guard !isOver, call.isWritable else { return }
        self.header = header
        call.send(header.response(to: watch.id))
    }

    /// Responds to a progress request while there is no upstream watch.
    func reportRevision() {
        guard progress == nil else { return }
        let step = Step()
        progress = step
        step.lookup = lane.askRevision(for: .least, isPast: true) { [weak self] result in
            self?.progress = nil
            // A watch created meanwhile may not have reached that revision.
            guard let self, watches.isEmpty, case .success(let header) = result else { return }
            _ = reportProgress(EncodedHeader(header))
        }
    }

    /// The upstream watches that feed this stream.
    var sourceNumbers: [Int] { watches.values.compactMap(\.sourceNumber) }

    /// All watches have seen everything up to the header's revision. Returns whether the notification was sent.
    func reportProgress(_ header: EncodedHeader) -> Bool {
        guard !isOver else { return true }
        let isTrue = watches.values.allSatisfy { $0.isFollowing && $0.next <= header.revision + 1 }
        guard isTrue, steps.isEmpty, call.isWritable else { return false }
        self.header = header
        call.send(header.response(to: ResponseHead.noWatcher))
        return true
    }

    func end(_ watch: ClientWatch, _ reason: any Error) {
        // The watch stays registered until then, so that no progress is reported for it.
        if Status(reason).refusesAccess { return startOver(Status(reason)) }
        guard !isOver, watches.removeValue(forKey: watch.id) != nil else { return }
        giveBack(watch.keys)
        var head = ResponseHead(watchID: watch.id)
        head.canceled = true
        if let compaction = reason as? Etcd.WatchCompactedError {
            head.compactRevision = Int64(compaction.revision)
            // As from a member, whose header has no revision then.
            var header = compaction.header
            header.revision = 0
            return call.send(EncodedHeader(header).response(head))
        }
        head.cancelReason = Status(reason).reason
        call.send(header.response(head))
    }

    // MARK: The stream

    /// Ends the stream so that the client opens another, because a member no longer permits one of its watches.
    ///
    /// etcd's Go client drops the cancel reason, and abandons all watches on any code but `unavailable`. On that code
    /// it authenticates again and recreates them; those still denied then end with the reason.
    func startOver(_ refusal: Status) {
        // Deferred: the lane is iterating over its watches.
        call.eventLoop.assumeIsolated().execute { self.finish(Status(.unavailable, refusal.message)) }
    }

    /// A client that sends no more requests still wants its events.
    func halfClosed() {}

    func writable() {
        for watch in watches.values.sorted(by: { $0.next < $1.next }) { lane.resume(watch) }
        goOn()
    }

    func cancelled(_ reason: CancelReason) { end() }

    func finish(_ status: Status) {
        guard !isOver else { return }
        end()
        call.finish(status)
    }

    private func end() {
        guard !isOver else { return }
        isOver = true
        lane.close(self, watches.values + steps.compactMap(\.placeholder))
        watches = [:]
        share.watchBytes.giveBack(heldBytes)
        heldBytes = 0
        for step in steps { step.lookup?.cancel() }
        progress?.lookup?.cancel()
        steps = []
    }
}
