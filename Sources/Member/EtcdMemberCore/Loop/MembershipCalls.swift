import EtcdAPI
import EtcdMembership

/// The calls that wait for a membership change or a leadership transfer.
struct MembershipCalls {
    typealias Change = (Result<[Member], MembershipChangeError>) -> Void

    /// A removed member stops this much later, in milliseconds: until then it tells the others what is committed.
    fileprivate static let removalDelay: Int64 = 1_000

    fileprivate var changes: [UInt64: Change] = [:]
    fileprivate var handovers: [UInt64: Handover] = [:]
    fileprivate var lastHandover: UInt64 = 0
    /// When this member, which was removed, stops.
    fileprivate(set) var stopsAt: Int64?
    fileprivate var isRemoved = false

    fileprivate struct Handover {
        var from: UInt64
        var to: UInt64
        var done: (EtcdError?) -> Void
    }
}

extension MemberLoop {
    /// Has `propose` propose a membership change, and calls `answer` when it is applied or refused.
    package func change(
        _ propose: (MemberCore, _ now: Int64) throws(MembershipChangeError) -> UInt64,
        _ answer: @escaping (Result<[Member], MembershipChangeError>) -> Void
    ) {
        do throws(MembershipChangeError) {
            membership.changes[try propose(core, now)] = answer
            proposeAll()
            asksForTurn()
        } catch {
            if case .refused(let refusal) = error { note(.refusedMembershipChange(refusal)) }
            answer(.failure(error))
        }
    }

    /// Transfers leadership to `target`, and calls `answer` when that has succeeded or failed.
    package func moveLeader(to target: UInt64, _ answer: @escaping (EtcdError?) -> Void) {
        membership.lastHandover += 1
        let token = membership.lastHandover
        let from = core.leader
        // Raft waits until the target has all of the log.
        if core.isLeader { proposeAll() }
        do throws(EtcdError) {
            try core.moveLeader(to: target, token: token, now: now)
        } catch {
            return answer(error)
        }
        note(.movesLeader(from: from, to: target))
        membership.handovers[token] = MembershipCalls.Handover(from: from, to: target, done: answer)
        asksForTurn()
    }

    /// A transfer of leadership or a change of members overtakes no write. This member may stop right after, and what waits here
    /// would be lost.
    func proposeAll() {
        noteTerm()
        requests.propose(to: core, now: now, stamp: stamp, isLastChance: true)
    }

    /// Transfers leadership before this member stops, if it leads and another member can take over.
    package func handOver(_ done: @escaping () -> Void) {
        guard core.isLeader, core.confState.voters.count > 1 else { return done() }
        guard let successor = core.successor else {
            note(.noSuccessor)
            return done()
        }
        moveLeader(to: successor) { _ in done() }
    }

    func finishMembership(_ output: MemberCore.Output) {
        for result in output.changes {
            guard let answer = membership.changes.removeValue(forKey: result.id) else { continue }
            pending.callbacks.append { answer(result.members) }
        }
        for (token, error) in output.handovers {
            guard let handover = membership.handovers.removeValue(forKey: token) else { continue }
            // What came during the transfer goes to the new leader.
            if !core.isLeader { proposeAll() }
            note(.movedLeader(from: handover.from, to: handover.to, error))
            pending.callbacks.append { handover.done(error) }
        }
        if output.removedSelf && membership.stopsAt == nil {
            membership.stopsAt = now + MembershipCalls.removalDelay
        }
    }

    func stopIfRemoved() {
        guard let time = membership.stopsAt, now >= time else { return }
        stopAsRemoved()
    }

    /// This member is no longer part of the cluster.
    func stopAsRemoved() {
        membership.stopsAt = nil
        guard !membership.isRemoved else { return }
        membership.isRemoved = true
        note(.removed)
        pending.stopsAsRemoved = true
    }

    func endMembership() {
        for answer in membership.changes.values { pending.callbacks.append { answer(.failure(.timedOut(.stopped))) } }
        for handover in membership.handovers.values { pending.callbacks.append { handover.done(.stopped) } }
        membership.changes = [:]
        membership.handovers = [:]
    }
}
