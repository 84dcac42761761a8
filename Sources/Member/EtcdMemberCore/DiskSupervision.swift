import EtcdRaft
import EtcdRaftMessages

/// An event on a member's disk that an operator should know about.
package enum DiskNotice: Equatable, Sendable {
    /// No write has finished for this many milliseconds.
    case stalled(milliseconds: Int64)
    /// The leader lets its followers elect another, because its disk is stalled.
    case standingAside
    /// The leader transfers its leadership because its disk has failed.
    case handingOver(to: UInt64)
    /// The same because a commit of its `db` does not finish.
    case handingOverForDatabase(to: UInt64)
    /// The leader stepped down, because of its disk.
    case resigned
    /// Writes finish again.
    case answering
}

/// What a member has done about its disk.
struct DiskSupervision {
    fileprivate var isStalled = false
    fileprivate var standsAside = false
    /// The term in which this leader began a leadership transfer for its failed disk, and the tick.
    fileprivate var handover: (term: UInt64, tick: Int)?
}

/// A leader gives way if its disk has failed, or is stalled while the disks of a quorum are not. Where all are slow, another leader
/// would be no better.
extension MemberCore {
    /// A disk read failed, or a write, after which nothing more is durable here. The member must stop. A leader first
    /// transfers its leadership, in the next turns; the member may stop once ``isLeader`` is false.
    package func diskFailed() { watchdog.failed() }

    /// Whether ``diskFailed()`` was called.
    package var diskHasFailed: Bool { watchdog.hasFailed }

    /// Whether no write has finished for an election timeout.
    var diskIsStalled: Bool { watchdog.isStalled }

    /// Whether this leader leaves it to its followers to elect another, until its write has finished. Like a stalled leader of etcd it
    /// sends no entries and counts no time. A transfer would skip their pre-votes, the only proof that they can do without it.
    var standsAside: Bool { diskSupervision.standsAside }

    func superviseDisk() {
        if diskIsStalled != diskSupervision.isStalled {
            diskSupervision.isStalled = diskIsStalled
            // A disk that has failed was already reported where it failed.
            if !diskHasFailed {
                output.diskNotices.append(
                    diskIsStalled ? .stalled(milliseconds: settings.electionMilliseconds) : .answering)
            }
        }
        let standsAside = watchdog.isOutpaced && isLeader && !diskHasFailed && isReplaceable
        if exchange(&diskSupervision.standsAside, with: standsAside) != standsAside, isLeader {
            if standsAside { output.diskNotices.append(.standingAside) }
            raft.beat()
        }
        if diskHasFailed, isLeader, confState.voters.count > 1 { handOverOrResign() }
    }

    private var isReplaceable: Bool {
        confState.voters.contains { $0 != settings.memberID && peerActiveSince($0) != nil && mayReplaceLeader($0) }
    }

    /// Takes the place of a heartbeat, so that followers need not wait an election timeout more. A member of etcd would take it for one.
    func sendStandingAside(to follower: UInt64) {
        guard standstill.reach[follower] != nil else { return }
        output.messages.append(Message(type: .heartbeat, to: follower, from: leader, term: term, reject: true))
    }

    /// To be called in each tick. A leader whose `db` alone is stalled serves until its memory is full, so it does not step down if
    /// the transfer fails.
    func superviseCommit() {
        // A stand-in does not learn that a commit has finished.
        guard !wasStoodIn else { return }
        let requestTicks = Int(settings.requestTimeout) * settings.electionTicks / Int(settings.electionMilliseconds)
        commitWatchdog.tick(applied: appliedIndex, requestTicks: requestTicks)
        guard let better = commitWatchdog.takeBetterVoter(), isLeader, takesProposals, !diskIsStalled,
            mayReplaceLeader(better)
        else { return }
        output.diskNotices.append(.handingOverForDatabase(to: better))
        raft.transferLeadership(to: better)
    }

    /// Transfers leadership to the best follower; within Raft's window it has even the entries that the leader could
    /// not write. If no follower was heard from since Raft's last quorum check, the next turn tries again. A leader that is still one
    /// after an election timeout steps down.
    private func handOverOrResign() {
        if diskSupervision.handover?.term != term { diskSupervision.handover = (term, watchdog.ticks) }
        if let start = diskSupervision.handover?.tick, watchdog.ticks - start >= settings.electionTicks {
            raft.resign()
            output.diskNotices.append(.resigned)
        } else if raft.leadTransferee == 0, let best = bestFollower {
            output.diskNotices.append(.handingOver(to: best))
            raft.transferLeadership(to: best)
        }
    }
}

extension Message {
    /// Whether its sender stands aside. Raft does not use this field of a heartbeat, here or in etcd.
    var isStandingAside: Bool { type == .heartbeat && reject }
}
