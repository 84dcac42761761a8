import EtcdAPI

/// When to propose the alarm that tells the whole cluster that this member's file has reached its quota.
struct SpaceAlarm {
    /// When the alarm was proposed, if it is not raised yet.
    private var proposedAt: Int64?

    /// Whether to propose the alarm at `now`. It is proposed again if it was disarmed while there is still no space.
    /// Until it is raised, it is proposed only once per `timeout`, and not for every request.
    mutating func shallPropose(now: Int64, timeout: Int64) -> Bool {
        if let proposedAt, now < proposedAt + timeout { return false }
        proposedAt = now
        return true
    }

    /// The alarm is raised. If it is disarmed later, it can be proposed again at once.
    mutating func raised() { proposedAt = nil }
}

extension Consensus {
    /// Whether a request of this cost fits under the quota; when not, the alarm is raised in the whole cluster.
    package func hasSpace(for cost: Int, now: Int64) -> Bool {
        if settings.fits(cost: cost, size: applied.fileSize) { return true }
        raiseSpaceAlarm(now: now)
        return false
    }

    /// The proposal of the alarm may have been lost with a leader.
    func proposeSpaceAlarmAgain(now: Int64) {
        spaceAlarm.raised()
        raiseSpaceAlarm(now: now)
    }

    func raiseSpaceAlarm(now: Int64) {
        guard !applied.isOutOfSpace, spaceAlarm.shallPropose(now: now, timeout: settings.requestTimeout) else { return }
        let id = nextRequestID()
        propose([(id, LogEntry.raising(.nospace, for: settings.memberID, id: id))], now: now)
    }
}
