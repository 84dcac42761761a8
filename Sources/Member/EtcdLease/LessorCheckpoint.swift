// Checkpoints: the remaining TTL of long leases, recorded through the log so that a new primary does not give every
// lease its full term again.

/// A remaining TTL to be recorded through the log.
package struct LeaseCheckpoint: Equatable, Sendable {
    /// The lease.
    package var id: Int64
    /// The seconds left, rounded up.
    package var remainingTTL: Int64

    /// A checkpoint of lease `id` with `remainingTTL` seconds left.
    package init(id: Int64, remainingTTL: Int64) {
        self.id = id
        self.remainingTTL = remainingTTL
    }
}

extension Lessor {
    /// The checkpoints that are due, at most `limit` of them (one log entry's worth). If they do not get into the log,
    /// they must go to ``postpone(_:now:)``.
    package func dueCheckpoints(now: Int64, limit: Int = 1000) -> [LeaseCheckpoint] {
        changing.withLock { _ in takeDueCheckpoints(now: now, limit: limit) }
    }

    private func takeDueCheckpoints(now: Int64, limit: Int) -> [LeaseCheckpoint] {
        var due: [LeaseCheckpoint] = []
        let interval = max(1, configuration.checkpointInterval)
        // Most leases have been renewed since they were last looked at, and are only postponed. This limits how many
        // leases are looked at in one call.
        var looks = 8 * limit
        while due.count < limit, looks > 0, let first = checkpoints.first, first.deadline <= now {
            looks -= 1
            let row = rows[Int(first.slot)]
            let expiry = expiry(of: row)
            // The time from which a new primary would give the lease a whole interval more than it has left.
            let time = expiry.adding(seconds: -(row.remainingTTL > 0 ? row.remainingTTL : row.ttl))
                .adding(milliseconds: interval)
            if expiry <= now {
                checkpoints.remove(slot: first.slot)
            } else if time <= now {
                // The next one is scheduled when this one is applied.
                checkpoints.remove(slot: first.slot)
                let remaining = (expiry - now + 999) / 1000
                let earlier = handedOut[row.id] ?? (0, remaining)
                handedOut[row.id] = (earlier.count + 1, min(earlier.leastTTL, remaining))
                due.append(LeaseCheckpoint(id: row.id, remainingTTL: remaining))
            } else {
                checkpoints.set(slot: first.slot, deadline: time, tie: first.tie)
            }
        }
        return due
    }

    /// Plans `checkpoints`, which did not get into the log, for later.
    package func postpone(_ checkpoints: [LeaseCheckpoint], now: Int64) {
        changing.withLock { _ in
            for checkpoint in checkpoints {
                noteArrival(of: checkpoint.id)
                if let slot = slots[checkpoint.id] { scheduleCheckpoint(slot, now: now) }
            }
        }
    }

    /// A checkpoint that was handed out is not in progress any more.
    private func noteArrival(of id: Int64) {
        guard let (count, leastTTL) = handedOut[id] else { return }
        handedOut[id] = count > 1 ? (count - 1, leastTTL) : nil
    }

    /// When a checkpoint is due, in milliseconds and not before `now`; nil when none is planned.
    package func nextCheckpoint(now: Int64) -> Int64? {
        changing.withLock { _ in
            checkpoints.first.map { max($0.deadline, now) }
        }
    }

    /// Applies a checkpoint from the log: records the remaining TTL (0 clears it), on disk too when it `persists`. An
    /// unknown lease is ignored, because it may have been revoked since.
    package func checkpoint(id: Int64, remainingTTL: Int64, persists: Bool = true, now: Int64) {
        changing.withLock { _ in
            if remainingTTL > 0 { noteArrival(of: id) }
            guard let slot = slots[id] else { return }
            rows[Int(slot)].remainingTTL = min(max(0, remainingTTL), Self.maximumTTL)
            if persists { store(slot) }
            guard isPrimary else { return }
            if remainingTTL == 0 { noteRenewalByPredecessor(slot) }
            scheduleCheckpoint(slot, now: now)
        }
    }

    /// Plans the next checkpoint of a lease that has more time left than the interval.
    func scheduleCheckpoint(_ slot: Int32, now: Int64) {
        guard recordsCheckpoints else { return }
        let row = rows[Int(slot)]
        let remaining = row.remainingTTL > 0 ? row.remainingTTL : row.ttl
        guard remaining > configuration.checkpointInterval / 1000 else {
            checkpoints.remove(slot: slot)
            return
        }
        let next = now.adding(milliseconds: max(1, configuration.checkpointInterval))
        checkpoints.set(slot: slot, deadline: next, tie: row.id)
    }

    /// Plans the checkpoints of all leases again, or removes them when none are to be recorded.
    func planCheckpoints() {
        checkpoints.removeAll()
        guard recordsCheckpoints, isPrimary else { return }
        if planning == nil { planning = ExpiryPlanning(spreads: false) } else { planning?.next = 0 }
    }
}
