import EtcdRaft
import EtcdRaftMessages

/// An event on a member's disk that an operator should know about.
package enum DiskNotice: Equatable, Sendable {
    /// No write has finished for this many milliseconds.
    case stalled(milliseconds: Int64)
    /// The leader transfers its leadership because of its own disk.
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
    /// The term in which this leader began a leadership transfer, and the tick.
    fileprivate var handover: (term: UInt64, tick: Int)?
    /// The term in which this leader is silent until its write has finished.
    fileprivate var silentTerm: UInt64?
    /// The target of the transfer under way, if it owes a ``TransferProbe``.
    fileprivate(set) var doubted: UInt64?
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

    /// A transfer has failed, or the followers are etcd's, which do not tell whom they reach. So this leader does as etcd's would: it
    /// sends nothing and counts no time, and their pre-votes show whether they can do without it.
    var leavesElectionToFollowers: Bool { diskSupervision.silentTerm == term }

    func superviseDisk() {
        if !diskIsStalled || diskHasFailed { diskSupervision.silentTerm = nil }
        if raft.leadTransferee != diskSupervision.doubted { diskSupervision.doubted = nil }
        if diskIsStalled != diskSupervision.isStalled {
            diskSupervision.isStalled = diskIsStalled
            // A disk that has failed was already reported where it failed.
            if !diskHasFailed {
                output.diskNotices.append(
                    diskIsStalled ? .stalled(milliseconds: settings.electionMilliseconds) : .answering)
            }
        }
        guard diskHasFailed || watchdog.isOutpaced else { return diskSupervision.handover = nil }
        guard isLeader, !leavesElectionToFollowers else { return }
        let followers = confState.voters.filter { $0 != settings.memberID }
        let successors = followers.filter { diskHasFailed || peerActiveSince($0) != nil && mayReplaceLeader($0) }
        guard !successors.isEmpty else {
            if followers.contains(where: { standstill.reach[$0] == nil }) { diskSupervision.silentTerm = term }
            return
        }
        giveWay(to: successors)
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
        transfer(to: better)
    }

    /// A leader that must stop is better replaced by anybody, and one that is needed for every quorum votes in any case.
    private func transfer(to voter: UInt64) {
        let isDispensable = connectedVoters.nonzeroBitCount - 1 > confState.voters.count / 2
        diskSupervision.doubted = isDispensable && !diskHasFailed ? voter : nil
        raft.transferLeadership(to: voter)
    }

    /// Transfers leadership to the best of `successors`; within Raft's window it has even the entries that the leader could
    /// not write. If no follower was heard from since Raft's last quorum check, the next turn tries again. A leader that is still one
    /// after an election timeout falls silent, or steps down if its disk has failed.
    private func giveWay(to successors: [UInt64]) {
        if diskSupervision.handover?.term != term { diskSupervision.handover = (term, watchdog.ticks) }
        if let start = diskSupervision.handover?.tick, watchdog.ticks - start >= settings.electionTicks {
            guard diskHasFailed else { return diskSupervision.silentTerm = term }
            raft.resign()
            output.diskNotices.append(.resigned)
        } else if raft.leadTransferee == 0, let best = bestFollower(where: successors.contains) {
            output.diskNotices.append(.handingOver(to: best))
            transfer(to: best)
        }
    }
}
