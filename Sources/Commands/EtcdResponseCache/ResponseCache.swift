import EtcdInvariants
import EtcdMessages

/// The gRPC proxy's responses to serializable reads. It does no I/O; its owner carries out ``takeOrders()``.
///
/// As in etcd's proxy, a response stays until a write through the proxy touches its keys, or until it is evicted. Beyond that, it is
/// *current* only while a watch vouches for it. A read of any other waits briefly for a refresh, and gets the cached response if that
/// is late. So keeping the cache fresh fails no read (docs/internals/decisions/0035).
package struct ResponseCache<Reader> {
    package enum Order {
        case respond(Reader, [UInt8], isHit: Bool)
        /// A miss. A member below the revision `least` lags behind what clients have seen of these keys.
        case forward(Reader, least: Int64)
        /// Calls ``expire(_:of:)`` at that time.
        case wake(at: Int64, waiter: Int, refresh: Int)
        case refresh(id: Int, RangeRequest)
        case watch(id: Int, RangeRequest, after: Int64)
        /// Of a refresh or a watch.
        case cancel(id: Int)
        /// Of all watches, for ``progressed()``.
        case requestProgress
        /// Gives up the watches' stream, with all that a member has queued for it.
        case closeStream
    }

    private struct Waiter {
        var reader: Reader
        var client: UInt64
        var since: Int64
    }

    private struct Refresh {
        var id: Int
        var ticket = 0
        /// The revision that was known when it began.
        var least: Int64
        var isLinearizable: Bool
        var waitEnds: Int64
        var arrivingBytes = 0
        var waiters: [Int: Waiter] = [:]
    }

    private final class Entry {
        let request: RangeRequest
        var response: [UInt8]?
        /// The revision of the response or, without one, the lowest that the next may have.
        var revision: Int64 = 0
        /// The ticket at which that last changed.
        var revisedAt = 0
        /// A response that was asked for before this ticket may lack a write, whatever its revision.
        var notBefore: Int
        /// The revision of the last event.
        var changedAt: Int64 = 0
        /// By how many bytes its events exceed the responses that were fetched for it.
        var debt = 0
        var serializableReads = 0
        var lastUse = 0
        var watch: Int?
        var refresh: Refresh?
        /// What it counts for in the cache's size.
        var bytes = 0

        init(_ request: RangeRequest, notBefore: Int) {
            self.request = request
            self.notBefore = notBefore
        }
    }

    /// In milliseconds. The owner sets it before each call.
    package var now: Int64 = 0
    /// Orders all that the cache hears of. A response comes with the ticket at which it was asked for.
    package private(set) var ticket = 0
    package private(set) var bytes = 0
    private let limits: CacheLimits
    private var entries: [RangeRequest: Entry] = [:]
    /// By the ids of their refreshes and watches.
    private var owners: [Int: Entry] = [:]
    private var index = RequestIndex()
    /// The ticket of the last write through the proxy, which may have touched the keys of any new entry.
    private var lastWrite = 0
    private var waits = WaitBudget()
    private var lag = StreamLag()
    private var orders: [Order] = []

    package init(_ limits: CacheLimits) { self.limits = limits }

    package var count: Int { entries.count }

    package mutating func takeOrders() -> [Order] { exchange(&orders, with: []) }

    // MARK: Clients' calls

    /// A serializable read.
    package mutating func read(_ request: RangeRequest, by reader: Reader, client: UInt64, deadline: Int64) {
        guard let entry = use(request) else { return orders.append(.forward(reader, least: 0)) }
        entry.serializableReads += 1
        guard let response = entry.response else { return serve(reader, entry, isHit: false) }
        if entry.watch == nil || entry.revision < entry.changedAt {
            if entry.refresh == nil { beginRefresh(entry, isLinearizable: false, waitEnds: now + CacheLimits.wait) }
            let end = min(
                entry.refresh?.waitEnds ?? now, now + waits.allowance(of: client, now: now, deadline: deadline))
            if end > now, let id = entry.refresh?.id {
                let waiter = next()
                entry.refresh?.waiters[waiter] = Waiter(reader: reader, client: client, since: now)
                return orders.append(.wake(at: end, waiter: waiter, refresh: id))
            }
        }
        orders.append(.respond(reader, response, isHit: true))
    }

    /// A read goes to a member in any case. From now on, only writes of its own keys keep its response out of the cache.
    package mutating func expect(_ request: RangeRequest) { _ = use(request) }

    /// A client has got `response`, which was to have the revision `least`.
    package mutating func note(
        _ response: [UInt8], to request: RangeRequest, revision: Int64, least: Int64 = 0, askedAt ticket: Int
    ) {
        guard let entry = use(request) else { return }
        if revision < least, entry.refresh == nil { beginRefresh(entry, isLinearizable: true, waitEnds: .min) }
        store(response, revision: revision, isLinearizable: !request.serializable, askedAt: ticket, in: entry)
    }

    /// A client has written or compared these keys, and its later reads must see what it saw. Without a `revision`, the write is
    /// only being sent, and its outcome may never be known.
    package mutating func wrote(key: [UInt8], rangeEnd: [UInt8], at revision: Int64?) {
        lastWrite = next()
        for request in index.requests(touching: key, rangeEnd) where request.revision <= 0 {
            guard let entry = entries[request] else { invariantFailure("the index has only cached requests") }
            // Revisions may have gone back.
            if let revision, revision < entry.revision { entry.notBefore = ticket }
            if let revision, revision >= entry.revision { (entry.revision, entry.revisedAt) = (revision, ticket) }
            entry.response = nil
            account(entry)
        }
    }

    package mutating func compacted(at revision: Int64) {
        for entry in byAge where entry.request.revision > 0 && entry.request.revision < revision { remove(entry) }
    }

    package mutating func clear() {
        lastWrite = next()
        for entry in byAge { remove(entry) }
        invariant(bytes == 0 && owners.isEmpty, "an empty cache holds nothing")
    }

    // MARK: Refreshes

    package mutating func expire(_ waiter: Int, of refresh: Int) {
        guard let entry = owners[refresh], let waiter = entry.refresh?.waiters.removeValue(forKey: waiter) else {
            return
        }
        release(waiter, entry, isHit: true)
    }

    /// The response to a refresh has begun to arrive.
    package mutating func arriving(_ id: Int, bytes: Int) {
        guard let entry = owners[id] else { return }
        entry.refresh?.arrivingBytes = bytes
        account(entry)
    }

    package mutating func refreshed(_ id: Int, _ response: [UInt8], revision: Int64) {
        guard let entry = owners[id], let refresh = entry.refresh else { return }
        // Either the member lags or the store was restored.
        if revision < refresh.least, !refresh.isLinearizable {
            entry.refresh?.isLinearizable = true
            return orderRefresh(entry)
        }
        (owners[id], entry.refresh) = (nil, nil)
        store(response, revision: revision, isLinearizable: refresh.isLinearizable, askedAt: refresh.ticket, in: entry)
        release(refresh, entry, isHit: false)
    }

    /// With `isRefusal`, the fault is the request's and not the cluster's, so readers are to get a member's own words.
    package mutating func refreshFailed(_ id: Int, isRefusal: Bool) {
        guard let entry = owners.removeValue(forKey: id), let refresh = entry.refresh.take() else { return }
        if isRefusal { entry.response = nil }
        account(entry)
        release(refresh, entry, isHit: true)
    }

    private mutating func beginRefresh(_ entry: Entry, isLinearizable: Bool, waitEnds: Int64) {
        let id = next()
        owners[id] = entry
        entry.refresh = Refresh(
            id: id, least: max(entry.revision, entry.changedAt), isLinearizable: isLinearizable, waitEnds: waitEnds)
        orderRefresh(entry)
    }

    private mutating func orderRefresh(_ entry: Entry) {
        guard let refresh = entry.refresh else { return }
        entry.refresh?.ticket = ticket
        var request = entry.request
        request.serializable = !refresh.isLinearizable
        orders.append(.refresh(id: refresh.id, request))
    }

    private mutating func release(_ refresh: Refresh, _ entry: Entry, isHit: Bool) {
        for (_, waiter) in refresh.waiters.sorted(by: { $0.key < $1.key }) { release(waiter, entry, isHit: isHit) }
    }

    private mutating func release(_ waiter: Waiter, _ entry: Entry, isHit: Bool) {
        waits.charge(waiter.client, since: waiter.since, now: now)
        serve(waiter.reader, entry, isHit: isHit)
    }

    private mutating func serve(_ reader: Reader, _ entry: Entry, isHit: Bool) {
        orders.append(
            entry.response.map { .respond(reader, $0, isHit: isHit) } ?? .forward(reader, least: entry.revision))
    }

    // MARK: Watches

    /// A watch has brought events of so many bytes, up to `revision`. Nobody has asked for their values, so it ends once they
    /// cost more than fetching does.
    package mutating func changed(_ id: Int, at revision: Int64, bytes: Int) {
        guard let entry = owners[id] else { return }
        entry.changedAt = max(entry.changedAt, revision)
        entry.debt += bytes
        if entry.debt > CacheLimits.loan + entry.bytes { endWatch(id) }
    }

    /// The watch no longer vouches for its response. One that resumes would not either: it cannot tell a restored store from the old one.
    package mutating func endWatch(_ id: Int) {
        guard let entry = owners.removeValue(forKey: id) else { return }
        (entry.watch, entry.changedAt) = (nil, 0)
        orders.append(.cancel(id: id))
    }

    /// About once a second, with the bytes that the watches' stream has brought since the last time.
    package mutating func tick(streamBytes: Int) {
        waits.forgetPaid(now: now)
        switch lag.tick(bytes: streamBytes) {
        case .current: break
        case .requestProgress: orders.append(.requestProgress)
        case .lags:
            lag = StreamLag()
            orders.append(.closeStream)
            for id in byAge.compactMap(\.watch) { endWatch(id) }
        }
    }

    package mutating func progressed() { lag = StreamLag() }

    // MARK: Entries

    private mutating func next() -> Int {
        ticket += 1
        return ticket
    }

    private mutating func use(_ request: RangeRequest) -> Entry? {
        guard request.key.count + request.rangeEnd.count <= CacheLimits.keyBytes else { return nil }
        var request = request
        request.serializable = true
        let entry = entries[request] ?? add(request)
        entry.lastUse = next()
        return entry
    }

    private mutating func add(_ request: RangeRequest) -> Entry {
        if entries.count >= 2 * limits.responses {
            // Reads that fail, as in an outage, evict no response.
            let all = byAge
            let victims = all.filter { $0.response == nil } + all.filter { $0.response != nil }
            for entry in victims.dropLast(limits.responses) { remove(entry) }
        }
        let entry = Entry(request, notBefore: lastWrite)
        entries[request] = entry
        index.add(request)
        return entry
    }

    private var byAge: [Entry] { entries.values.sorted { $0.lastUse < $1.lastUse } }

    private mutating func store(
        _ response: [UInt8], revision: Int64, isLinearizable: Bool, askedAt ticket: Int, in entry: Entry
    ) {
        defer { account(entry) }
        entry.debt = max(0, entry.debt - response.count)
        if revision < entry.revision {
            // A linearizable response has all that was known when it was asked for, so the store was restored.
            guard isLinearizable, ticket >= max(entry.revisedAt, entry.notBefore) else { return }
            if let id = entry.watch { endWatch(id) }
        }
        if revision != entry.revision { (entry.revision, entry.revisedAt) = (revision, next()) }
        guard ticket >= entry.notBefore || entry.response != nil else { return }
        entry.response = response
        // Most keys are read only once.
        guard entry.watch == nil, entry.debt == 0, entry.serializableReads > 1 else { return }
        let id = next()
        (entry.watch, owners[id]) = (id, entry)
        orders.append(.watch(id: id, entry.request, after: revision))
    }

    /// A response that arrives counts in place of the one that it will replace, or refreshes would evict others.
    private mutating func account(_ entry: Entry) {
        let size = max(entry.response?.count ?? 0, entry.refresh?.arrivingBytes ?? 0)
        guard size <= limits.bytes else { return remove(entry) }
        bytes += size - exchange(&entry.bytes, with: size)
        guard bytes > limits.bytes else { return }
        // With some room to spare, so that not every response sorts them all.
        for other in byAge where other !== entry && bytes > limits.bytes - limits.bytes / 16 { remove(other) }
        invariant(bytes <= limits.bytes, "the cache keeps its limit")
    }

    private mutating func remove(_ entry: Entry) {
        let removed = entries.removeValue(forKey: entry.request)
        invariant(removed === entry, "an entry is removed once")
        index.remove(entry.request)
        bytes -= entry.bytes
        entry.response = nil
        if let id = entry.watch { endWatch(id) }
        guard let refresh = entry.refresh.take() else { return }
        owners[refresh.id] = nil
        orders.append(.cancel(id: refresh.id))
        release(refresh, entry, isHit: false)
    }
}
