internal import EtcdMessages
internal import EtcdWireFormat
internal import NIOCore

/// Which watches a client has, and where each of them goes on when the stream that they share was lost. Says what to do and
/// does nothing itself.
///
/// etcd's proxy numbers watches by itself and answers in any order, so only one creation may be under way. A server that has shown
/// that it keeps the client's numbers gets many at once.
struct WatchSession {
    /// What a watch is about.
    struct Subject: Sendable {
        var keys: KeyRange
        /// The revision to begin with; 0 for what happens from now on.
        var start: Int64 = 0
        var wantsPrevious = false
        var leavesOutPuts = false
        var leavesOutDeletions = false
        var namespace = Namespace()
    }

    /// What is to be done.
    enum Action {
        /// Send this request on the stream.
        case send([UInt8])
        /// The watch is there and sees everything after `revision`.
        case created(Int, revision: Int)
        /// The watch has events, or news of how far it is. `cost` is the memory they take, roughly.
        case deliver(Int, WatchBatch, cost: Int)
        /// All watches of the stream, these, are as far as the header says.
        case reached(ResponseHeader, [Int])
        /// The watch is over.
        case end(Int, any Error)
        /// Open another stream; the token may have to be renewed first.
        case reopen(renewingToken: Bool)
        /// These watches need another stream, and the running ones stay. This stream takes no more.
        case handOver(Handover)
        /// The member is behind what a watch has seen. Read this key linearizably, and tell ``verified(_:)``.
        case verify(key: Bytes)
    }

    /// Watches on their way to another session.
    struct Handover {
        fileprivate var entries: [Int: Entry]
        fileprivate var isCareful: Bool
        var renewsToken: Bool
        var ids: [Int] { entries.keys.sorted() }
    }

    fileprivate struct Entry {
        var subject: Subject
        /// The next revision that the watch has not seen; 0 until it is known.
        var next: Int64
        /// The newest revision that it knows to exist, now and when the stream began, and the cluster that said so.
        var seen: Int64 = 0
        var seenBefore: Int64 = 0
        var cluster: UInt64 = 0
        var place = Place.absent
        /// Whether the consumer has as much as it can keep.
        var isParked = false
        /// Whether the watch has been created once.
        var isKnown = false
        /// Whether the token is newer than the last refusal for want of a permission.
        var hasNewToken = false
        /// Events of a revision whose last ones are still to come.
        var pieces: [WatchEvent] = []
        var piecesCost = 0

        mutating func reach(_ revision: Int64) {
            next = max(next, min(revision, .max - 1) + 1)
            seen = max(seen, revision)
        }

        mutating func leaveStream() { (place, pieces, piecesCost) = (.absent, [], 0) }
    }

    /// Where a watch is on the stream.
    fileprivate enum Place: Equatable {
        case absent
        case queued
        /// Under the number of the client's choice.
        case asked(Int64)
        /// Under the server's.
        case created(Int64)
    }

    /// What is known of the present stream.
    private struct Stream {
        var queue = CircularBuffer<Int>()
        var asked: [Int64: Int] = [:]
        var created: [Int64: Int] = [:]
        /// A server that numbers by itself begins with 0, and so stays below these.
        var nextNumber: Int64 = 100
        var keepsNumbers = false
        var isVerified = false
        /// Whether it only serves the watches that it has.
        var isStale = false
    }

    /// How many creations may be under way: enough to fill a fast link.
    private static let creationsAtOnce = 256
    /// The memory of a batch without events.
    static let progressCost = 64

    private let canRenewToken: Bool
    private var entries: [Int: Entry] = [:]
    private var parkedCount = 0
    private var stream: Stream?
    /// Whether creations go one by one until the queue is empty, so that a refusal without a number finds its watch.
    private var isCareful = false
    /// Whether the stream ends because the session has asked for another.
    private var isReopening = false
    /// How many tokens have been refused since one was taken.
    private var refusedTokens = 0
    /// Whether another session would take the watches that this stream cannot.
    private var canHandOver = false
    private var progress = (isWanted: false, isAsked: false)

    init(canRenewToken: Bool) { self.canRenewToken = canRenewToken }

    /// Whether there is any watch that needs a stream.
    var needsStream: Bool { entries.count > parkedCount }
    /// Whether there is any watch.
    var isEmpty: Bool { entries.isEmpty }
    /// Whether a creation is under way.
    var awaitsAnswer: Bool { stream?.asked.isEmpty == false }

    /// Whether new watches may be added.
    var takesWatches: Bool { stream?.isStale != true }
    func has(_ id: Int) -> Bool { entries[id] != nil }

    /// The first key of some watch on the stream.
    var someKey: Bytes? { stream?.created.values.min().flatMap { entries[$0]?.subject.keys.start } }

    /// Where the watches on the stream would go on, the oldest first.
    var positions: [(key: Bytes, next: Int64)] {
        let running = (stream?.created.values.sorted() ?? []).compactMap { entries[$0] }.filter { $0.next > 0 }
        return running.map { ($0.subject.keys.start, $0.next) }.sorted { $0.next < $1.next }
    }

    // MARK: The client's side

    /// Adds the watch `id`.
    mutating func add(_ id: Int, _ subject: Subject) -> [Action] {
        entries[id] = Entry(subject: subject, next: subject.start)
        enqueue(id)
        return requests()
    }

    /// Takes the watches that another session has handed over.
    mutating func adopt(_ handover: Handover) -> [Action] {
        isCareful = isCareful || handover.isCareful
        for (id, var entry) in handover.entries.sorted(by: { $0.key < $1.key }) {
            // A stream that is there has the token that it began with.
            if stream != nil { entry.hasNewToken = false }
            entries[id] = entry
            enqueue(id)
        }
        return requests()
    }

    /// Ends the watch `id`.
    mutating func remove(_ id: Int) -> [Action] {
        guard let entry = entries.removeValue(forKey: id) else { return [] }
        if entry.isParked { parkedCount -= 1 }
        // A later watch has not asked.
        if entries.isEmpty { progress = (false, false) }
        return cancel(entry)
    }

    /// The consumer of `id` knows from elsewhere that `revision` exists.
    mutating func note(revision: Int64, for id: Int) {
        if let seen = entries[id]?.seen { entries[id]?.seen = max(seen, revision) }
    }

    /// The consumer of `id` cannot keep more: the watch rests.
    mutating func park(_ id: Int) -> [Action] {
        guard let entry = entries[id], !entry.isParked else { return [] }
        entries[id]?.isParked = true
        entries[id]?.leaveStream()
        parkedCount += 1
        return cancel(entry)
    }

    /// The consumer of `id` has room again: the watch goes on where it was.
    mutating func unpark(_ id: Int) -> [Action] {
        guard entries[id]?.isParked == true else { return [] }
        entries[id]?.isParked = false
        parkedCount -= 1
        guard takesWatches else { return handOver(renewingToken: false) }
        enqueue(id)
        return requests()
    }

    /// Ends all watches that need a stream, since none can be had.
    mutating func refuse(_ error: any Error) -> [Action] { end(error) { !$0.isParked } }

    /// Asks how far all watches are, as soon as they are all there, and again on the next stream if this one does not say.
    mutating func requestProgress() -> [Action] {
        progress = (true, false)
        return requests()
    }

    private mutating func end(_ error: any Error, where isMeant: (Entry) -> Bool) -> [Action] {
        entries.filter { isMeant($0.value) }.keys.sorted().flatMap { remove($0) + [.end($0, error)] }
    }

    private mutating func enqueue(_ id: Int) {
        guard stream != nil else { return }
        entries[id]?.place = .queued
        stream?.queue.append(id)
    }

    /// The requests whose turn has come.
    private mutating func requests() -> [Action] {
        guard var open = stream.take() else { return [] }
        defer { stream = open }
        var actions: [Action] = []
        let limit = open.keepsNumbers && !isCareful ? Self.creationsAtOnce : 1
        while open.asked.count < limit, let id = open.queue.popFirst() {
            guard let entry = entries[id], entry.place == .queued else { continue }
            entries[id]?.place = .asked(open.nextNumber)
            open.asked[open.nextNumber] = id
            actions.append(.send(WatchRequest.creation(entry.subject, from: entry.next, number: open.nextNumber)))
            open.nextNumber += 1
        }
        guard open.asked.isEmpty else { return actions }
        isCareful = false
        if progress.isWanted, !progress.isAsked {
            progress.isAsked = true
            actions.append(.send(WatchRequest.progress))
        }
        return actions
    }

    /// A watch whose creation is under way is cancelled when its number is known.
    private mutating func cancel(_ entry: Entry) -> [Action] {
        guard case .created(let number) = entry.place else { return [] }
        stream?.created[number] = nil
        return [.send(WatchRequest.cancellation(number))]
    }

    // MARK: The stream

    /// A new stream is there: all watches are created on it.
    mutating func opened() -> [Action] {
        stream = Stream()
        for (id, entry) in entries.sorted(by: { $0.key < $1.key }) {
            entries[id]?.seenBefore = entry.seen
            if !entry.isParked { enqueue(id) }
        }
        return requests()
    }

    /// The stream is gone.
    mutating func lost() {
        stream = nil
        progress.isAsked = false
        for place in entries.values.indices {
            entries.values[place].leaveStream()
            // The token may expire before there is another stream.
            if !isReopening { entries.values[place].hasNewToken = false }
        }
        isReopening = false
    }

    private mutating func reopen(renewingToken: Bool) -> [Action] {
        isReopening = true
        return [.reopen(renewingToken: renewingToken)]
    }

    /// The watches that are not running need another stream.
    private mutating func startOver(renewingToken: Bool) -> [Action] {
        guard canHandOver, stream?.created.isEmpty == false else { return reopen(renewingToken: renewingToken) }
        return keepOnly(upTo: .max, renewingToken: renewingToken)
    }

    /// Hands over all watches but the running ones that would go on at `revision` or before.
    mutating func keepOnly(upTo revision: Int64, renewingToken: Bool = false) -> [Action] {
        var actions: [Action] = []
        for id in stream?.created.values.sorted() ?? [] {
            guard let entry = entries[id], entry.next > revision else { continue }
            actions += cancel(entry)
            entries[id]?.leaveStream()
        }
        stream?.isStale = true
        stream?.asked = [:]
        stream?.queue.removeAll()
        return actions + handOver(renewingToken: renewingToken) + requests()
    }

    private mutating func handOver(renewingToken: Bool) -> [Action] {
        var handover = Handover(entries: [:], isCareful: isCareful, renewsToken: renewingToken)
        for (id, var entry) in entries where !entry.isParked {
            if case .created = entry.place {
                entries[id]?.hasNewToken = false
                continue
            }
            entry.leaveStream()
            handover.entries[id] = entry
            entries[id] = nil
        }
        return [.handOver(handover)]
    }

    /// The server sent `message`.
    mutating func received(_ message: [UInt8], canHandOver: Bool = false) throws -> [Action] {
        self.canHandOver = canHandOver
        return try message.withUnsafeBytes { bytes in
            let response = try WatchResponse(decoding: bytes)
            if let id = stream?.created[response.number] { return try received(response, for: id, in: bytes) }
            if response.isCreated || response.isCanceled { return answered(response) }
            guard response.number < 0 else { return [] }
            progress = (false, false)
            // Older members may say so too early, so no watch goes on from there.
            return [.reached(response.header, stream?.created.values.sorted() ?? [])]
        }
    }

    // MARK: Creations

    /// Takes what may be the answer to a creation.
    private mutating func answered(_ response: WatchResponse) -> [Action] {
        // Its watch has been handed over.
        guard takesWatches else {
            return response.isCanceled ? [] : [.send(WatchRequest.cancellation(response.number))]
        }
        var number = response.number
        if stream?.asked[number] == nil {
            let isUnnumbered = number < 0 || (response.isCreated && stream?.keepsNumbers == false)
            guard isUnnumbered, let oldest = stream?.asked.keys.min() else { return [] }
            number = oldest
        }
        guard let id = stream?.asked[number] else { return [] }
        let isWanted = entries[id]?.place == .asked(number)
        if response.isCanceled {
            if let actions = retry(response, id) { return actions }
            // A token is refused for all alike. For other refusals it has to be sure whose they are.
            if number != response.number, stream?.asked.count != 1, response.knownReason?.isAboutToken != true {
                isCareful = true
                return startOver(renewingToken: false)
            }
            stream?.asked[number] = nil
            return (isWanted ? remove(id) + [.end(id, response.failure)] : []) + requests()
        }
        stream?.asked[number] = nil
        stream?.keepsNumbers = number == response.number
        refusedTokens = 0
        return (isWanted ? created(id, response) : [.send(WatchRequest.cancellation(response.number))]) + requests()
    }

    private mutating func created(_ id: Int, _ response: WatchResponse) -> [Action] {
        guard var entry = entries[id] else { return [] }
        let isNew = !entry.isKnown
        let cluster = response.header.clusterID
        let isOtherCluster = entry.cluster != 0 && cluster != 0 && cluster != entry.cluster
        let isBehind = response.revision < entry.seenBefore
        stream?.created[response.number] = id
        entry.place = .created(response.number)
        entry.isKnown = true
        entry.hasNewToken = false
        if cluster != 0 { entry.cluster = cluster }
        // etcd's proxy does not say where a watch begins that shares another's events.
        if entry.next == 0, response.revision > 0 { entry.reach(response.revision) }
        entry.seen = max(entry.seen, min(response.revision, entry.next - 1))
        entries[id] = entry
        if isNew { return [.created(id, revision: Int(max(entry.next - 1, 0)))] }
        if isOtherCluster { return remove(id) + [.end(id, Self.restored(response.header))] }
        return isBehind && stream?.isVerified == false ? [.verify(key: entry.subject.keys.start)] : []
    }

    /// The quorum is as far as `header` says, which was asked after the stream began. A watch that was further has seen a history
    /// that is no more.
    mutating func verified(_ header: ResponseHeader) -> [Action] {
        stream?.isVerified = true
        return end(Self.restored(header)) { $0.seenBefore > header.revision }
    }

    private static func restored(_ header: ResponseHeader) -> WatchCompactedError {
        var error = WatchCompactedError(revision: max(header.revision, 1))
        error.header = header
        error.wasRestored = true
        return error
    }

    /// What to do about a refusal that another stream may not meet; nil if it stands.
    private mutating func retry(_ response: WatchResponse, _ id: Int) -> [Action]? {
        guard let reason = response.knownReason else { return nil }
        if reason.code == .unavailable { return reopen(renewingToken: false) }
        if reason.isAboutToken, canRenewToken || reason.is(.authOldRevision), refusedTokens < RetryPlan.tokens {
            refusedTokens += 1
            return startOver(renewingToken: true)
        }
        if reason.isAboutToken { refusedTokens = 0 }
        // This is also what etcd 3.4 says to a token that has expired.
        guard reason.is(.permissionDenied), canRenewToken, entries[id]?.hasNewToken == false else { return nil }
        for place in entries.values.indices { entries.values[place].hasNewToken = !entries.values[place].isParked }
        return startOver(renewingToken: true)
    }

    // MARK: Watches that are there

    private mutating func received(
        _ response: WatchResponse, for id: Int, in bytes: UnsafeRawBufferPointer
    ) throws(WireError) -> [Action] {
        guard var entry = entries[id] else { return [] }
        if response.isCanceled {
            stream?.created[response.number] = nil
            entries[id]?.leaveStream()
            if let actions = retry(response, id) { return actions }
            entries[id] = nil
            return [.end(id, response.failure)]
        }
        guard !response.events.isEmpty else {
            guard !response.isCreated, entry.pieces.isEmpty else { return [] }
            entry.reach(response.revision)
            entries[id] = entry
            return [.deliver(id, WatchBatch(of: response.header), cost: Self.progressCost)]
        }
        var new: [WatchEvent] = []
        new.reserveCapacity(response.events.count)
        for range in response.events {
            let event = try WatchEvent(
                decoding: UnsafeRawBufferPointer(rebasing: bytes[range]), in: entry.subject.namespace)
            // A server may repeat what the last one had sent.
            if event.revision >= entry.next { new.append(event) }
        }
        return deliver(id, entry, new, cost: bytes.count, response)
    }

    /// Hands on all events whose revision is whole.
    private mutating func deliver(
        _ id: Int, _ entry: Entry, _ new: [WatchEvent], cost: Int, _ response: WatchResponse
    ) -> [Action] {
        var entry = entry
        var whole = entry.pieces.isEmpty ? new : entry.pieces + new
        var wholeCost = entry.piecesCost + cost
        entry.pieces = []
        entry.piecesCost = 0
        if response.isFragment, let last = whole.last?.revision {
            let begun = whole.firstIndex { $0.revision == last } ?? 0
            entry.pieces = Array(whole[begun...])
            whole.removeSubrange(begun...)
            if whole.isEmpty { swap(&entry.piecesCost, &wholeCost) }
        }
        guard let last = whole.last?.revision else {
            entries[id] = entry
            return []
        }
        entry.reach(Int64(last))
        entries[id] = entry
        let batch = WatchBatch(events: whole, revision: last, header: response.header)
        return [.deliver(id, batch, cost: wholeCost)]
    }
}
