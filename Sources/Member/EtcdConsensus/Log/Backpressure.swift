import EtcdBudget
import EtcdRaftMessages

/// How each stage of a write pushes back on the one before it, and how a member with an overdue write falls silent.
///
/// Entries are applied only while `db` has room for their changes. While the entries that wait for that fill their memory, a leader
/// proposes no more, and a follower keeps its acknowledgements, so that its leader stops sending.
extension Consensus {
    /// Whether this follower keeps its acknowledgements. With nothing left to apply it must not: its entries wait for their commit.
    private var isFullFollower: Bool {
        unapplied.bytes >= stages.unapplied && committedIndex > appliedIndex && !isLeader
            && settings.rules.has(.fullLog)
    }

    /// Whether Raft's clock stands still, and nothing leaves that shows this member to be alive. So a member of etcd behaves during a
    /// sync. Where all disks are slow, all clocks stand still together, and the leader stays. Where only the leader's is, the others
    /// elect another. A member whose disk has failed is not silent, since it must hand over.
    var isSilent: Bool { logWrites.isOverdue && !diskHasFailed && settings.rules.has(.overdueLog) }

    /// Whether this leader keeps new entries until its slow write is done. If some went ahead, they would take the next sync of each
    /// member for themselves, and the rest would wait for two.
    var waitsForLog: Bool { logWrites.isWorthAwaiting && isLeader && !diskHasFailed && settings.rules.has(.overdueLog) }

    private func withholds(_ message: Message) -> Bool {
        switch message.type {
        case .heartbeat, .heartbeatResponse, .append: isSilent
        case .appendResponse: !message.reject && isFullFollower
        default: false
        }
    }

    /// Sends `message` now, or when it need no longer be withheld.
    func sendWhenDue(_ message: Message) {
        guard withholds(message) else { return output.messages.append(message) }
        // Each heartbeat and response says all that the last one did. Appends are bounded by Raft's window.
        if message.type != .append { withheld.removeAll { $0.type == message.type && $0.to == message.to } }
        withheld.append(message)
    }

    func releaseWithheld() {
        guard !withheld.isEmpty else { return }
        output.messages += withheld.filter { !withholds($0) }
        withheld = withheld.filter(withholds)
    }

    /// To be called once in a heartbeat interval: notes the rules that hold something back, and the memory in use.
    func noteLoad() {
        if isFullFollower { load.note(.fullLog) }
        if isSilent { load.note(.overdueLog) }
        load.note(used: unapplied.bytes, of: .log)
    }
}
