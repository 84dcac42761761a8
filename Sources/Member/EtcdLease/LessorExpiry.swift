// The part of the lessor that only the primary uses: renewal, expiry, and becoming the primary.

/// The result of renewing a lease.
package struct LeaseRenewal: Equatable, Sendable {
    /// The TTL that the lease has again, in seconds.
    package var ttl: Int64
    /// The least that a checkpoint of the lease in the log leaves it, in seconds; nil if there is none.
    package var checkpointedTTL: Int64?
    /// Whether there is a checkpoint, which must be cleared through the log, too (a remaining TTL of 0).
    package var clearsCheckpoint: Bool { checkpointedTTL != nil }

    /// A renewal to `ttl` seconds.
    package init(ttl: Int64, checkpointedTTL: Int64?) {
        self.ttl = ttl
        self.checkpointedTTL = checkpointedTTL
    }
}

extension Lessor {
    /// The maximum number of expiries per second that a new primary plans. Fewer than can be revoked, so that leases
    /// which pile up for other reasons still find room.
    static let plannedExpiriesPerSecond = revokesPerSecond * 3 / 4

    /// Gives the lease its full TTL again.
    ///
    /// A lease that had expired at the renewal's `arrival` (by default `now`) is refused even when its revoke is not applied yet:
    /// clients may already have seen it end. ``expired(now:limit:)`` must not have been asked about a time after that arrival.
    package func renew(id: Int64, arrival: Int64? = nil, now: Int64) throws(LeaseError) -> LeaseRenewal {
        try changing.withLock { _ throws(LeaseError) in try extend(id: id, arrival: arrival ?? now, now: now) }
    }

    private func extend(id: Int64, arrival: Int64, now: Int64) throws(LeaseError) -> LeaseRenewal {
        guard isPrimary else { throw .notPrimary }
        guard let slot = slots[id] else { throw .leaseNotFound(id) }
        let row = rows[Int(slot)]
        guard expiry(of: row) > arrival else { throw .leaseExpired(id) }
        setExpiry(slot, now.adding(seconds: row.ttl))
        var checkpointed = handedOut[id]?.leastTTL
        if row.remainingTTL > 0 { checkpointed = min(row.remainingTTL, checkpointed ?? .max) }
        return LeaseRenewal(ttl: row.ttl, checkpointedTTL: checkpointed.map { min($0, row.ttl) })
    }

    /// Makes this lessor the primary: every lease starts again with its TTL, or with what was left at its last
    /// checkpoint, plus `extend` milliseconds for the time in which no client could renew it.
    ///
    /// Leases that would expire together are spread: no second sees more than three quarters of the revoke rate. For
    /// this each lease must be looked at. This call does so for `limit` of them, and ``plan(limit:)`` continues.
    package func promote(extend: Int64, now: Int64, limit: Int = .max) {
        changing.withLock { _ in
            expiries.removeAll()
            checkpoints.removeAll()
            handedOut.removeAll()
            isPrimary = true
            primaryTerm &+= 1
            promotion = (now, max(0, extend))
            planning = ExpiryPlanning(spreads: slots.count > Self.plannedExpiriesPerSecond)
        }
        _ = plan(limit: limit)
    }

    /// Makes this lessor one that only follows the log: no lease expires here any more.
    package func demote() {
        changing.withLock { _ in
            isPrimary = false
            planning = nil
            ended = ([], [])
            expiries.removeAll()
            checkpoints.removeAll()
            handedOut.removeAll()
        }
    }

    /// Whether there are leases whose expiry is not planned yet. Until it is, they can be renewed and queried like all
    /// others, but they do not expire.
    package var isPlanning: Bool { planning != nil }

    /// Plans for at most `limit` more leases, and returns how many it has looked at.
    package func plan(limit: Int) -> Int { isPlanning ? changing.withLock { _ in continuePlanning(limit: limit) } : 0 }

    private func continuePlanning(limit: Int) -> Int {
        guard var planning else { return 0 }
        self.planning = nil
        let start = planning.next
        let end = min(rows.count, limit < rows.count - start ? start + limit : rows.count)
        for slot in start..<max(start, end) where rows[slot].id != 0 {
            let row = rows[slot]
            if row.primaryTerm != primaryTerm { setExpiry(Int32(slot), planning.place(expiry(of: row))) }
            scheduleCheckpoint(Int32(slot), now: promotion.at)
        }
        planning.next = max(start, end)
        if planning.next < rows.count { self.planning = planning }
        return planning.next - start
    }

    /// At most `limit` leases that have expired, the earliest first, for their revokes to be proposed.
    ///
    /// A lease is handed out again after the retry interval for as long as its revoke is not applied.
    package func expired(now: Int64, limit: Int) -> [Int64] {
        changing.withLock { _ in
            var ids: [Int64] = []
            let retry = now.adding(milliseconds: max(1, configuration.revokeRetryInterval))
            while ids.count < limit, let first = expiries.first, first.deadline <= now {
                ids.append(first.tie)
                expiries.set(slot: first.slot, deadline: retry, tie: first.tie)
            }
            return ids
        }
    }

    /// When ``expired(now:limit:)`` will have something to return, in milliseconds and not before `now`; nil while
    /// nothing can expire.
    package func nextExpiry(now: Int64) -> Int64? {
        changing.withLock { _ in
            expiries.first.map { max($0.deadline, now) }
        }
    }

    /// When a lease expires: ``forever`` if this is not the primary.
    func expiry(of row: Row) -> Int64 {
        guard isPrimary else { return Self.forever }
        return row.primaryTerm == primaryTerm
            ? row.expiry : firstExpiry(row, extend: promotion.extend, now: promotion.at)
    }

    /// The expiry of a lease whose term begins at `now`.
    private func firstExpiry(_ row: Row, extend: Int64, now: Int64) -> Int64 {
        now.adding(milliseconds: extend).adding(seconds: row.remainingTTL > 0 ? row.remainingTTL : row.ttl)
    }

    /// A checkpoint is cleared because the lease was renewed, perhaps by the previous primary, which answers its client now. This
    /// primary began with what the checkpoint had left of the lease, and gives it the full TTL after all.
    func noteRenewalByPredecessor(_ slot: Int32) {
        let row = rows[Int(slot)]
        guard row.primaryTerm == primaryTerm else { return }
        let expiry = firstExpiry(row, extend: promotion.extend, now: promotion.at)
        if expiry > row.expiry { setExpiry(slot, expiry) }
    }

    /// Sets the expiry of a lease that was granted now.
    func start(_ slot: Int32, now: Int64) {
        setExpiry(slot, firstExpiry(rows[Int(slot)], extend: 0, now: now))
        scheduleCheckpoint(slot, now: now)
    }

    private func setExpiry(_ slot: Int32, _ expiry: Int64) {
        rows[Int(slot)].expiry = expiry
        rows[Int(slot)].primaryTerm = primaryTerm
        expiries.set(slot: slot, deadline: expiry, tie: rows[Int(slot)].id)
    }
}

/// A new primary's pass over all leases, which is done in steps.
struct ExpiryPlanning {
    /// The row to continue with.
    var next = 0
    /// Whether there are so many leases that they must be kept from expiring together.
    private let spreads: Bool
    /// The number of leases that expire in each second and, for a second that is full, a later one that may have room.
    private var planned: [Int64: (count: Int, next: Int64)] = [:]

    init(spreads: Bool) {
        self.spreads = spreads
    }

    /// `expiry`, moved by whole seconds to the next second that is not full.
    mutating func place(_ expiry: Int64) -> Int64 {
        guard spreads else { return expiry }
        let wanted = expiry / 1000
        var second = wanted
        var passed: [Int64] = []
        while let full = planned[second], full.count == Lessor.plannedExpiriesPerSecond {
            passed.append(second)
            second = full.next
        }
        // The next lease that wants any of these seconds then finds its place in one step.
        for full in passed { planned[full]?.next = second }
        planned[second, default: (0, second + 1)].count += 1
        return expiry.adding(seconds: second - wanted)
    }
}

extension Int64 {
    /// This time and `milliseconds`, at most the last time that is not ``Lessor/forever``.
    func adding(milliseconds: Int64) -> Int64 {
        let (sum, overflow) = addingReportingOverflow(milliseconds)
        return overflow ? Lessor.forever - 1 : Swift.min(sum, Lessor.forever - 1)
    }

    /// This time and `seconds`, at most the last time that is not ``Lessor/forever``.
    func adding(seconds: Int64) -> Int64 {
        let (milliseconds, overflow) = seconds.multipliedReportingOverflow(by: 1000)
        return adding(milliseconds: overflow ? Int64.max : milliseconds)
    }
}
