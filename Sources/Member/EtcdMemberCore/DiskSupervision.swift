import EtcdRaft
import EtcdRaftMessages

/// An event on the log's disk that an operator should know about.
package enum DiskNotice: Equatable, Sendable {
    /// No write has finished for this many milliseconds.
    case stalled(milliseconds: Int64)
    /// The leader asks another member to lead, because of the leader's own disk.
    case handingOver(to: UInt64)
    /// The leader stepped down, because of its disk.
    case resigned
    /// Writes finish again.
    case answering
}

/// A member whose disk does not answer neither leads nor stands for election, since other members can do what it
/// cannot.
extension MemberCore {
    /// The disk refused a read, or a write, after which nothing more is durable here. The member must stop. A leader
    /// hands over first, in the next turns; the member may stop once ``isLeader`` is false.
    package func diskFailed(now: Int64) {
        watchdog.failed(now: now)
    }

    /// Whether ``diskFailed(now:)`` was called.
    package var diskHasFailed: Bool { watchdog.hasFailed }

    /// Whether no write has finished for a long time.
    var diskIsSilent: Bool { diskState != .answering }

    func superviseDisk(now: Int64) {
        let state = watchdog.state(now: now)
        let wasSilent = diskIsSilent
        diskState = state
        switch state {
        case .answering:
            if wasSilent { output.diskNotices.append(.answering) }
            hasHandedOver = false
        case .stalled(let silence):
            if !wasSilent { noteStall(silence) }
            handOver()
        case .lost(let silence):
            if !wasSilent { noteStall(silence) }
            guard isLeader, !isAlone else { return }
            raft.resign()
            output.diskNotices.append(.resigned)
        }
    }

    /// Reports a stall. A disk that has failed was already reported where it failed.
    private func noteStall(_ silence: Int64) {
        if !diskHasFailed { output.diskNotices.append(.stalled(milliseconds: silence)) }
    }

    /// Asks the follower with the most of the log to lead; the leader has sent it even the entries that it could not
    /// write itself. If no follower was heard from since Raft last checked its quorum, the next turn tries again.
    private func handOver() {
        guard isLeader, !isAlone, !hasHandedOver, let best = bestFollower else { return }
        hasHandedOver = true
        output.diskNotices.append(.handingOver(to: best))
        raft.transferLeadership(to: best)
    }

    /// Whether there is no other voter to hand over to.
    private var isAlone: Bool { confState.voters == [settings.memberID] }
}
