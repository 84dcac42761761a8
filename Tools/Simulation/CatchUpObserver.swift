import EtcdConsensus
import EtcdMemberCore
import EtcdRaftMessages
import EtcdRepair

/// What a leader's process has seen of followers that lag.
struct CatchUpMemory {
    /// By member, its last proposal, while a snapshot for it is yet to be made.
    fileprivate var proposals: [UInt64: [UInt8]] = [:]
    /// The beginnings and ends of all proposals so far. One that comes again may be in the log already.
    fileprivate var seen: Set<[UInt8]> = []
    /// By member, the last snapshot that Raft has sent it.
    fileprivate var snapshots: [UInt64: (index: UInt64, term: UInt64)] = [:]
    /// The same once it has arrived, until Raft has heard of that.
    fileprivate var arrived: [UInt64: (index: UInt64, term: UInt64)] = [:]
}

extension MemberProcess {
    /// Hands Raft's loop an event.
    func take(_ event: ConsensusLoop.Event) {
        noteProposals(in: event)
        switch event {
        case .messages(let messages) where makes(.proposesIntoSnapshot) && messages.allSatisfy { $0.type == .propose }:
            messages.forEach(raftLoop.receive)
        case .applied(var report):
            if makes(.endsWithSnapshot) {
                report.requests.removeAll { if case .followSnapshot = $0 { true } else { false } }
            }
            raftLoop.take(.applied(report))
            for case .snapshotSent(let member, true) in report.requests {
                guard let sent = catchUp.arrived.removeValue(forKey: member), sent.term == consensus.term else {
                    continue
                }
                judgeEntry(afterSnapshot: sent.index, to: member)
            }
        default: raftLoop.take(event)
        }
    }

    /// Hands the state machine's loop an event.
    func take(_ event: MemberLoop.Event) {
        if case .snapshotReported(let member, let succeeded) = event {
            let sent = catchUp.snapshots.removeValue(forKey: member)
            catchUp.arrived[member] = succeeded ? sent : nil
        }
        loop.take(event)
    }

    private func noteProposals(in event: ConsensusLoop.Event) {
        guard case .messages(let messages) = event else { return }
        for message in messages where message.type == .propose {
            let new = message.entries.filter {
                catchUp.seen.insert(Array($0.data.prefix(24) + $0.data.suffix(24))).inserted
            }
            catchUp.proposals[message.from] = consensus.maySendSnapshot(to: message.from) ? new.first?.data : nil
        }
    }

    /// To be called when the loop has taken events.
    func noteCatchUp() {
        guard !catchUp.proposals.isEmpty else { return }
        catchUp.proposals = catchUp.proposals.filter { consensus.maySendSnapshot(to: $0.key) }
    }

    func noteSnapshots(_ messages: [Message]) {
        for message in messages {
            let isForRepair = SnapshotLabel(message)?.repair != nil
            catchUp.snapshots[message.to] =
                isForRepair ? nil : message.snapshot.map { ($0.metadata.index, message.term) }
        }
    }

    func judgeCatchUp(_ orders: ConsensusLoop.Orders) {
        noteCatchUp()
        for proposal in catchUp.proposals.values {
            world.recorder.check(
                !orders.appends.contains { $0.entries.contains { $0.data == proposal } },
                "m\(machine.number) has logged a proposal that its sender's snapshot may cover")
        }
    }

    /// Unless the leader is leaving, whose successor appends one.
    private func judgeEntry(afterSnapshot index: UInt64, to member: UInt64) {
        let status = consensus.raft.status
        guard consensus.isLeader, status.basic.leadTransferee == 0, status.progress[member] != nil,
            status.progress[opened.memberID] != nil
        else { return }
        world.recorder.check(status.basic.lastIndex > index, "no entry follows the snapshot of m\(machine.number)")
    }
}
