import EtcdAPI
import EtcdBudget
import EtcdRaft

/// A leadership transfer that a request waits for.
struct LeadershipHandover {
    var token: UInt64
    var target: UInt64
    var deadline: Int64
    /// The end of the log when the transfer began. The target's first entry follows it.
    var lastIndex: UInt64
    var isAwaited: ConsensusRequest.IsAwaited?
}

/// Leadership transfer: on a client's request, and before the leader stops or is removed.
extension Consensus {
    /// The election timeouts for which the target of a transfer may be writing its vote. A slower disk serves no request anyway.
    private static let maximumVoteTimeouts = 5

    /// Starts a leadership transfer to the voter `target`. ``Output/handovers`` has `token` when that has succeeded or
    /// failed.
    package func moveLeader(
        to target: UInt64, token: UInt64, while isAwaited: ConsensusRequest.IsAwaited? = nil, now: Int64
    ) throws(EtcdError) {
        guard isLeader else { throw .notLeader }
        guard confState.voters.contains(target) else { throw .badLeaderTransferee }
        raft.transferLeadership(to: target)
        let deadline = now + settings.requestTimeout
        handovers.append(
            LeadershipHandover(
                token: token, target: target, deadline: deadline, lastIndex: raft.basicStatus.lastIndex,
                isAwaited: isAwaited))
    }

    /// The voter that can best lead when this member stops: of those that are fit, the target of a transfer under way, or else the one
    /// connected for longest. Nil when there is none, or when this member does not lead.
    package var successor: UInt64? {
        guard isLeader else { return nil }
        let active = confState.voters.sorted().compactMap { id -> (id: UInt64, since: Int64)? in
            guard id != settings.memberID, !isUnfit(id) else { return nil }
            return peerActiveSince(id).map { (id, $0) }
        }
        return (active.first { $0.id == raft.leadTransferee } ?? active.min { $0.since < $1.since })?.id
    }

    /// Whether the target of a transfer may be writing its vote, even if Raft has given up. An entry would then cost both the election.
    var transfereeMayBeVoting: Bool {
        guard let (id, term, tick) = lastTransferee, term == self.term else { return false }
        return ticks - tick < Self.maximumVoteTimeouts * settings.electionTicks && peerActiveSince(id) != nil
            && settings.rules.has(.lateVote)
    }

    func finishHandovers(now: Int64) {
        guard !handovers.isEmpty else { return }
        let transferee = raft.leadTransferee
        handovers.removeAll { handover in
            if leader == handover.target {
                // A successor serves nothing before its first commit, for which it may need a member that stops.
                let isNeeded = isLeaving && committedIndex <= handover.lastIndex
                if isNeeded, now < handover.deadline { return false }
                output.handovers.append((handover.token, nil))
                return true
            }
            // Raft gives up on a transfer after an election timeout, but a target that is connected may still be writing its vote,
            // and one that has deposed this leader may win. A transfer that a newer one has replaced is over.
            let isOver =
                transferee != handover.target
                && (transferee != 0 || isLeader && peerActiveSince(handover.target) == nil)
            guard isOver || now >= handover.deadline, handover.isAwaited?() != true else { return false }
            output.handovers.append((handover.token, .timeoutLeaderTransfer))
            return true
        }
    }

    /// Of the connected voters, that with the longest log; nil if there is none. An unfit one is the last choice.
    var bestFollower: UInt64? {
        let candidates = raft.status.progress.filter { id, progress in
            id != settings.memberID && !progress.isLearner && peerActiveSince(id) != nil
        }
        let fit = candidates.filter { !isUnfit($0.key) }
        return (fit.isEmpty ? candidates : fit).map { id, progress in
            (progress.match, progress.recentlyActive ? 1 : 0, id)
        }.max(by: <)?.2
    }
}
