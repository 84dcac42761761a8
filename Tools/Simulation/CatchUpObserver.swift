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
}

extension MemberProcess {
    /// Hands the loop an event of a whole turn.
    func take(_ event: MemberLoop.Event) {
        noteProposals(in: event)
        switch event {
        case .messages(let messages) where makes(.proposesIntoSnapshot) && messages.allSatisfy { $0.type == .propose }:
            messages.forEach(loop.receive)
        case .snapshotReported(let member, let succeeded):
            let sent = catchUp.snapshots.removeValue(forKey: member)
            if makes(.endsWithSnapshot) {
                core.reportSnapshot(to: member, succeeded: succeeded)
            } else {
                loop.take(event)
            }
            if succeeded, let sent, sent.term == core.term { judgeEntry(afterSnapshot: sent.index, to: member) }
        default: loop.take(event)
        }
    }

    func noteProposals(in event: MemberLoop.Event) {
        guard case .messages(let messages) = event else { return }
        for message in messages where message.type == .propose {
            let new = message.entries.filter {
                catchUp.seen.insert(Array($0.data.prefix(24) + $0.data.suffix(24))).inserted
            }
            catchUp.proposals[message.from] = core.maySendSnapshot(to: message.from) ? new.first?.data : nil
        }
    }

    /// To be called when the loop has taken events.
    func noteCatchUp() {
        guard !catchUp.proposals.isEmpty else { return }
        catchUp.proposals = catchUp.proposals.filter { core.maySendSnapshot(to: $0.key) }
    }

    func judgeCatchUp(_ dispatch: MemberLoop.Dispatch) {
        noteCatchUp()
        for (message, _) in dispatch.snapshots {
            let isForRepair = SnapshotLabel(message)?.repair != nil
            catchUp.snapshots[message.to] =
                isForRepair ? nil : message.snapshot.map { ($0.metadata.index, message.term) }
        }
        for proposal in catchUp.proposals.values {
            world.recorder.check(
                !dispatch.appends.contains { $0.entries.contains { $0.data == proposal } },
                "m\(machine.number) has logged a proposal that its sender's snapshot may cover")
        }
    }

    /// Unless the leader is leaving, whose successor appends one.
    private func judgeEntry(afterSnapshot index: UInt64, to member: UInt64) {
        let status = core.raft.status
        guard core.isLeader, status.basic.leadTransferee == 0, status.progress[member] != nil,
            status.progress[opened.memberID] != nil
        else { return }
        world.recorder.check(status.basic.lastIndex > index, "no entry follows the snapshot of m\(machine.number)")
    }
}
