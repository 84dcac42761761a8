import EtcdRaft
import EtcdRaftMessages

/// An event on the WAL's disk that an operator should know about.
package enum DiskNotice: Equatable, Sendable {
    /// No write has finished for this many milliseconds.
    case stalled(milliseconds: Int64)
    /// The leader transfers its leadership because of its own disk.
    case handingOver(to: UInt64)
    /// The leader stepped down, because of its disk.
    case resigned
    /// Writes finish again.
    case answering
}

/// A member whose disk is stalled neither leads nor campaigns, since other members can do what it cannot.
extension MemberCore {
    /// A disk read failed, or a write, after which nothing more is durable here. The member must stop. A leader first
    /// transfers its leadership, in the next turns; the member may stop once ``isLeader`` is false.
    package func diskFailed(now: Int64) {
        watchdog.failed(now: now)
    }

    /// Whether ``diskFailed(now:)`` was called.
    package var diskHasFailed: Bool { watchdog.hasFailed }

    /// Whether no write has finished for a long time.
    var diskIsStalled: Bool { diskState != .answering }

    func superviseDisk(now: Int64) {
        let state = watchdog.state(now: now)
        let wasSilent = diskIsStalled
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

    /// Transfers leadership to the follower with the longest log; within Raft's window it has even the entries that
    /// the leader could not write. If no follower was heard from since Raft's last quorum check, the next turn tries again.
    private func handOver() {
        guard isLeader, !isAlone, !hasHandedOver, let best = bestFollower else { return }
        hasHandedOver = true
        output.diskNotices.append(.handingOver(to: best))
        raft.transferLeadership(to: best)
    }

    /// Whether there is no other voter to hand over to.
    private var isAlone: Bool { confState.voters == [settings.memberID] }
}
