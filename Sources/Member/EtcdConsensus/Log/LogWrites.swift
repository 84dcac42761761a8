import EtcdRaftMessages

/// Times the writes of the log that need a sync.
///
/// It counts ticks, of which a process that was paused has missed none: a pause is not the disk's fault.
struct LogWrites {
    /// Tells the writes that need a sync from those that have only a commit index.
    private struct SyncFilter {
        private var last = HardState()

        mutating func needsSync(_ order: Message) -> Bool {
            let state = order.term == 0 ? last : HardState(term: order.term, vote: order.vote)
            defer { last = state }
            return state != last || !order.entries.isEmpty || order.hasSnapshot
        }
    }

    /// How the last write went, and so what is expected of the present one.
    private enum Pace {
        case quick
        /// The last write was overdue, and nothing has been ordered behind the present one.
        case slow
        /// The same, but another write follows the present one anyway.
        case slowWithNext
    }

    /// The first tick may come right after a write has begun, so only the second shows that it has taken a heartbeat interval.
    private static let overdueTicks = 2
    /// A usual disk writes so many bytes in a millisecond.
    private static let usualRate = 100 << 10

    private var filters = (ordered: SyncFilter(), written: SyncFilter())
    private var outstanding = 0
    /// When the present write began, in milliseconds.
    private var beganAt: Int64 = 0
    /// The ticks that the present write has taken.
    private(set) var waitedTicks = 0
    private var pace = Pace.quick
    /// What a usual disk writes in the time that the last write spent on its sync.
    private(set) var bytesPerSync = 0

    var isOverdue: Bool { waitedTicks >= Self.overdueTicks }

    /// Whether new entries had better wait until the present write is done: it is overdue, or will be if it takes as long as the last
    /// one. If slow writes follow each other anyway, as for revocations, entries go with the next, or they might wait for ever.
    var isWorthAwaiting: Bool {
        switch pace {
        case .quick: isOverdue
        case .slow: outstanding > 0
        case .slowWithNext: false
        }
    }

    mutating func ordered(_ order: Message, now: Int64) {
        guard filters.ordered.needsSync(order) else { return }
        if outstanding == 0 { beganAt = now } else if pace == .slow { pace = .slowWithNext }
        outstanding += 1
    }

    /// The log has written `orders` together. It goes on with those that were ordered meanwhile.
    mutating func written(_ orders: [Message], now: Int64) {
        var (count, bytes) = (0, 0)
        for order in orders where filters.written.needsSync(order) {
            count += 1
            for entry in order.entries { bytes += entry.data.count }
        }
        guard count > 0, outstanding > 0 else { return }
        outstanding -= min(count, outstanding)
        // The bytes may have taken ten times as long as on a usual disk. Only the rest is certain to have been the sync.
        bytesPerSync = max(0, Int(now - beganAt) * Self.usualRate - 10 * bytes)
        pace = isOverdue ? .slow : .quick
        (beganAt, waitedTicks) = (now, 0)
    }

    mutating func tick() { if outstanding > 0 { waitedTicks += 1 } }
}
