import EtcdRaft
import EtcdRaftMessages

extension Consensus {
    /// Why a member that was restored stops when it hears from a leader that knows of more entries than it has. A restore begins
    /// another history, so that leader's entries must not be applied to it.
    static func reason(forRestoredLogWith damage: LogDamage) -> String {
        "\(damage) This member was restored, and its former cluster still runs: stop or restore the other members, too. To let it "
            + "join them again, move its data directory aside and run `etcdctl member replace`."
    }

    /// The election timeouts for which a member that lacks entries waits for its leader to connect to it.
    private static let timeoutsToBeDialled = 10

    /// Whether a member that lacks entries which it had acknowledged may take `message`.
    ///
    /// A clone of a running member's disk lacks such entries too, and must not catch up: two processes would vote under one ID.
    /// Only the original has the peer URL that the cluster knows. So such a member follows and elects only those that have
    /// connected to it, and stops if its leader does not.
    func heedsDuringLoss(_ message: Message) -> Bool {
        guard raft.lostEntries != nil, [.heartbeat, .append, .snapshot, .preVote, .vote].contains(message.type) else {
            return true
        }
        guard !isDialledBy(message.from) else {
            undialledSince = nil
            return true
        }
        guard message.type == .heartbeat else { return false }
        let since = undialledSince ?? ticks
        undialledSince = since
        if ticks - since >= Self.timeoutsToBeDialled * settings.electionTicks {
            halt(
                because:
                    "this member's log is older than what it has acknowledged, and the leader does not connect to it. If this directory "
                    + "is a clone of a running member's, leave it stopped. Otherwise make the peer URL in `etcdctl member list` lead "
                    + "to this process, and start it again.")
        }
        return false
    }

    /// Lets Raft catch up if a leader has just shown that the log lacks entries which this member had acknowledged.
    func recoverLostEntries() {
        guard raft.damage != nil else { return }
        // Only a restore leaves a snapshot in term 1, which has no leader.
        let isJustRestored = log.firstIndex > 1 && (try? log.term(of: log.lastIndex)) == 1
        if !isJustRestored { raft.askForLostEntries(saved: savedLoss) }
    }
}
