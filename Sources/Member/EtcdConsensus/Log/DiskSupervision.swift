import EtcdBudget
import EtcdRaft

/// An event on a member's disk that an operator should know about.
package enum DiskNotice: Equatable, Sendable {
    /// No write of the log has finished for this many milliseconds.
    case stalled(milliseconds: Int64)
    /// The leader transfers its leadership because its disk has failed.
    case handingOver(to: UInt64)
    /// The same because its `db` lets no entry be applied.
    case handingOverForDatabase(to: UInt64)
    /// The leader stepped down, because of its disk.
    case resigned
    /// Writes finish again.
    case answering
}

/// What a member knows about its disk, and has reported.
enum DiskState: Equatable {
    case working
    /// No write of the log has finished for an election timeout.
    case stalled
    /// Nothing more is durable here. `tick` is when that became known.
    case failed(tick: Int)
}

/// A leader transfers its leadership if its disk has failed, or if its `db` lets no entry be applied. One whose log stalls only
/// falls silent (``Consensus/isSilent``).
extension Consensus {
    /// A disk read failed, or a write, after which nothing more is durable here. The member must stop. A leader first
    /// transfers its leadership, in the next turns; the member may stop once ``isLeader`` is false.
    package func diskFailed() { if !diskHasFailed { disk = .failed(tick: ticks) } }

    /// Whether ``diskFailed()`` was called.
    package var diskHasFailed: Bool { if case .failed = disk { true } else { false } }

    func superviseDisk() {
        let isStalled = logWrites.waitedTicks >= settings.electionTicks
        switch disk {
        case .working where isStalled:
            disk = .stalled
            output.diskNotices.append(.stalled(milliseconds: settings.electionMilliseconds))
        case .stalled where !isStalled:
            disk = .working
            output.diskNotices.append(.answering)
        case .failed(let tick) where isLeader && confState.voters.count > 1 && settings.rules.has(.failedDisk):
            handOverOrResign(failedAt: tick)
        case .working, .stalled, .failed: break
        }
    }

    /// Transfers leadership to the best follower; within Raft's window it has even the entries that the leader could
    /// not write. If no follower is connected, the next turn tries again. A leader that is still one
    /// after an election timeout steps down.
    private func handOverOrResign(failedAt tick: Int) {
        if ticks - tick >= settings.electionTicks {
            raft.resign()
            output.diskNotices.append(.resigned)
        } else if raft.leadTransferee == 0, let best = bestFollower {
            load.note(.failedDisk)
            output.diskNotices.append(.handingOver(to: best))
            raft.transferLeadership(to: best)
        }
    }

    private var requestTicks: Int { max(2, Int(settings.requestTimeout / max(1, settings.heartbeatMilliseconds))) }

    /// Whether this member's `db` is on its way to being overdue, so that it would be no better as a leader.
    var isDatabaseLate: Bool { blocked.ticks >= requestTicks / 2 }

    /// To be called in each tick. A leader whose `db` alone is stalled serves the other members' clients until its log is full. So it
    /// does not step down if the transfer fails, and tries again after each request timeout.
    func superviseDatabase() {
        let isBlocked = lastHandedOut > appliedIndex && blocked.index == appliedIndex
        blocked = (appliedIndex, isBlocked ? blocked.ticks + 1 : 0)
        guard isBlocked, blocked.ticks.isMultiple(of: requestTicks), settings.rules.has(.overdueDatabase), isLeader,
            takesProposals, let best = bestFollower, !isUnfit(best)
        else { return }
        load.note(.overdueDatabase)
        output.diskNotices.append(.handingOverForDatabase(to: best))
        raft.transferLeadership(to: best)
    }
}
