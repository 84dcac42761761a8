import EtcdRaft
import EtcdRaftMessages

/// A member never learns the outcome of a proposal that its snapshot covers. One that starts proposes its own attributes, and etcd then
/// serves nobody until that has timed out. So a proposal waits until the snapshot's index is fixed.
extension ConsensusLoop {
    /// Whether `message` is kept for that. A member's next proposal releases it, which keeps their order and bounds the memory.
    func keepsBehindSnapshot(_ message: Message) -> Bool {
        guard message.type == .propose else { return false }
        if !laggingProposals.isEmpty { releaseProposal(of: message.from) }
        guard core.maySendSnapshot(to: message.from) else { return false }
        laggingProposals[message.from] = (message, now + core.settings.requestTimeout)
        return true
    }

    func releaseLaggingProposals() {
        guard !laggingProposals.isEmpty else { return }
        // Their senders have given up.
        laggingProposals = laggingProposals.filter { now < $0.value.deadline }
        for member in laggingProposals.keys.sorted() where !core.maySendSnapshot(to: member) {
            releaseProposal(of: member)
        }
    }

    private func releaseProposal(of member: UInt64) {
        if let message = laggingProposals.removeValue(forKey: member)?.message { receive(message) }
    }
}

extension Consensus {
    /// Whether `member` may get a snapshot that is yet to be made.
    package func maySendSnapshot(to member: UInt64) -> Bool {
        guard isLeader, let next = raft.nextIndex(of: member) else { return false }
        if let isFixed = applied.snapshotIsFixed[member] { return !isFixed }
        // The state machine may not have heard of Raft's order yet.
        return raft.isSendingSnapshot(to: member) || next < firstAvailableIndex
    }
}
