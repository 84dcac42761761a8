import EtcdApplier

/// Decides which changes of a member's leader, readiness and alarms are logged.
///
/// Each change is logged once. While a member does not serve, a reminder is logged after one request timeout, and again
/// each time the outage has doubled. Times are in milliseconds.
struct ConditionChanges {
    /// The member's state at one moment.
    struct Condition {
        var leader: UInt64 = 0
        var term: UInt64 = 0
        /// Whether the leader was just forgotten because its process has ended.
        var leaderEnded = false
        /// Whether the member has just become ready to serve.
        var becomesReady = false
        var alarms: [Alarm] = []
    }

    /// Why there is no leader any more.
    enum Cause {
        case processEnded, silence, steppedDown, election
    }

    enum Change: Equatable {
        case elected(UInt64)
        case lostLeader(UInt64, Cause)
        case stillWithoutLeader(milliseconds: Int64)
        case notReadyYet(milliseconds: Int64)
        case ready
        case raised(Alarm)
        case disarmed(Alarm)
    }

    private let memberID: UInt64
    private let firstReminder: Int64
    private var last = Condition()
    private var isReady = false
    /// Since when the member has not been ready or has had no leader, and how long after that the next line is due.
    private var outage: (since: Int64, reminder: Int64)?

    init(memberID: UInt64, requestTimeout: Int64) {
        self.memberID = memberID
        firstReminder = requestTimeout
    }

    /// Whether alarms were raised at the last check.
    var hasAlarms: Bool { !last.alarms.isEmpty }

    /// What to log now that the member is in `condition`.
    mutating func changes(to condition: Condition, now: Int64) -> [Change] {
        var changes: [Change] = []
        if condition.leader != last.leader {
            changes.append(
                condition.leader == 0 ? .lostLeader(last.leader, cause(of: condition)) : .elected(condition.leader))
        }
        if condition.becomesReady {
            isReady = true
            changes.append(.ready)
        }
        changes += last.alarms.filter { !condition.alarms.contains($0) }.map { .disarmed($0) }
        changes += condition.alarms.filter { !last.alarms.contains($0) }.map { .raised($0) }
        last = condition
        if let reminder = reminder(now: now) { changes.append(reminder) }
        return changes
    }

    private func cause(of condition: Condition) -> Cause {
        if condition.leaderEnded { return .processEnded }
        if condition.term > last.term { return .election }
        return last.leader == memberID ? .steppedDown : .silence
    }

    private mutating func reminder(now: Int64) -> Change? {
        guard !isReady || last.leader == 0 else {
            outage = nil
            return nil
        }
        let (since, due) = outage ?? (now, firstReminder)
        let lasted = now - since
        outage = (since, lasted < due ? due : 2 * lasted)
        guard lasted >= due else { return nil }
        return isReady ? .stillWithoutLeader(milliseconds: lasted) : .notReadyYet(milliseconds: lasted)
    }
}
