import EtcdBudget
import EtcdLineage
import EtcdRaft
import EtcdRaftMessages

/// Which of other members' messages Raft gets, and what its own take along.
extension Consensus {
    /// A message from another member has arrived. A leader's snapshot goes to the state machine first, which compares it with the
    /// store that it would replace. Appends are dropped meanwhile, since a rejection would make the leader send another snapshot.
    func receive(_ message: Message) {
        if message.type == .snapshot {
            let isWanted = !awaitsSnapshotVerdict && heeds(message)
            report.news.append(isWanted ? .snapshotArrived(message) : .snapshotDropped(message))
            if isWanted { awaitsSnapshotVerdict = true }
        } else if message.type != .append || !awaitsSnapshotVerdict {
            step(message)
        }
    }

    /// Gives Raft `message`, unless this member must not hear it.
    package func step(_ message: Message) {
        if message.type == .timeoutNow && diskHasFailed { return }
        if message.type == .timeoutNow { transferTerm = message.term + 1 }
        // Only the vote requests of a transfer have a context.
        if message.type == .vote && !message.context.isEmpty { transferTerm = message.term }
        if message.type == .propose && keepsForLater(message) { return }
        guard heeds(message) else { return }
        if message.type == .append, let reason = refusal(ofAppend: message) { return halt(because: reason) }
        if message.type == .append, message.term >= term { announcedCommit = message.commit }
        // A message that does not fit the state is dropped, as a network may drop it.
        guard (try? raft.step(message)) != nil else { return }
        recoverLostEntries()
    }

    private func heeds(_ message: Message) -> Bool {
        guard !isHalted else { return false }
        // Until the replay has reached its removals, a forced member still knows its old leader, whose term they have.
        if start.endsAlone, appliedIndex < start.commit, [.append, .heartbeat, .snapshot].contains(message.type) {
            return false
        }
        if isOnlyVoter, comesFromOutside(message) { return false }
        return lineageGuard.admits(message, to: applied.lineage) && heedsDuringLoss(message)
    }

    /// Whether the only voter must keep `message` from Raft, since it does not know the sender. A leader shows that a majority has
    /// gone on elsewhere. A lone member may be a leftover, unless it has more than this one, which began empty.
    private func comesFromOutside(_ message: Message) -> Bool {
        switch message.type {
        case .append, .heartbeat, .snapshot, .preVote, .vote:
            guard applied.cluster.members[message.from] == nil else { return false }
        default: return false
        }
        let hasMore = applied.lineage.origin == Lineage.empty && message.index > applied.lineage.through
        if message.type == .heartbeat || message.type == .preVote && hasMore {
            report.news.append(.claimed(by: message.from))
        }
        return true
    }

    /// A message to `member` was not delivered.
    package func reportUnreachable(_ member: UInt64) { raft.reportUnreachable(member) }

    func send(_ message: Message) {
        var message = message
        // Raft does not use this field, here or in etcd. A follower answers what it does not need with its commit index, which
        // ends a probe without a comparison; so appends are checked until they follow an entry of this term.
        let isUnchecked = message.type == .append && (raft.isProbing(message.to) || message.logTerm != message.term)
        if message.type == .preVote || isUnchecked {
            message.context = applied.lineage.encoded
            if message.type == .append { message.context += checksum(ofEntryAt: message.index) }
        }
        if message.type == .timeoutNow { lastTransferee = (message.to, term, ticks) }
        if message.type == .snapshot {
            load.note(.longBacklog)
            report.news.append(.snapshotWanted(message))
        } else {
            sendWhenDue(message)
        }
    }

    /// Handles messages that waited for storage: they go to this member itself or to others.
    func route(_ messages: [Message]) {
        for message in messages {
            if message.to == settings.memberID { step(message) } else { send(message) }
        }
    }
}
