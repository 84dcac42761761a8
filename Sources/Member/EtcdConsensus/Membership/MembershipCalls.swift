import EtcdAPI
import EtcdInvariants
import EtcdMembership

/// A change of the cluster's members that a client asks for. Peer URLs are in ascending order.
package enum MemberChange: Sendable {
    /// The new member's id follows from its URLs and the time.
    case add(peerURLs: [String], isLearner: Bool, unixSeconds: Int64)
    case remove(UInt64)
    case update(UInt64, peerURLs: [String])
    /// With the caller's token, for the leader.
    case promote(UInt64, token: String? = nil)
}

/// The calls that wait for a membership change or a leadership transfer, and this member's own removal.
struct MembershipCalls {
    typealias Changed = Result<[Member], MembershipChangeError>
    typealias IsAwaited = ConsensusRequest.IsAwaited
    typealias Proposing = (Consensus, _ now: Int64) throws(MembershipChangeError) -> UInt64

    enum Input {
        case change(MemberChange, while: IsAwaited? = nil, ConsensusRequest.Reply<ConsensusRequest.Members>)
        case changed(Changed, ConsensusRequest.Reply<ConsensusRequest.Members>)
        /// Promotes this learner, if this member leads.
        case promoteHere(UInt64, while: IsAwaited? = nil, then: ConsensusAction.Then<Changed>)
        case promoted(Changed, then: ConsensusAction.Then<Changed>)
        case moveLeader(to: UInt64, while: IsAwaited? = nil, then: ConsensusAction.Then<EtcdError?>)
        /// The second half of that, once Raft has all writes that waited.
        case transfer(to: UInt64, while: IsAwaited?, then: ConsensusAction.Then<EtcdError?>)
        /// Transfers leadership before this member stops, if it leads and another member can take over.
        case handOver(ConsensusRequest.Reply<Void>)
        /// This member is no longer part of the cluster.
        case removed
    }

    private enum State {
        case member
        case leaving(until: Int64)
        case removed
    }

    private struct Handover {
        var from: UInt64
        var to: UInt64
        var then: ConsensusAction.Then<EtcdError?>
    }

    /// A removed member stops this much later, in milliseconds: until then it tells the others what is committed.
    private static let removalDelay: Int64 = 1_000

    private var state = State.member
    private var changes: [UInt64: ConsensusAction.Then<Changed>] = [:]
    /// Those of the changes that remove this member.
    private var ownRemovals: Set<UInt64> = []
    private var handovers: [UInt64: Handover] = [:]
    private var lastHandover: UInt64 = 0
    /// The last term in which a stop has tried to hand over.
    private var stoppedTerm: UInt64?

    /// When ``Input/removed`` is due.
    var deadline: Int64 { if case .leaving(let time) = state { time } else { .max } }

    mutating func take(_ input: Input, _ context: inout ConsensusContext) {
        let core = context.core
        switch input {
        case .change(let wanted, let isAwaited, let reply):
            begin(wanted, while: isAwaited, then: { .membership(.changed($0, reply)) }, &context)
        case .changed(let result, let reply):
            context.answer(reply, result.map { WithHeader(header: core.header, value: $0) })
        case .promoteHere(let id, let isAwaited, let then):
            change(
                { core, now throws(MembershipChangeError) in try core.promoteMember(id, now: now) },
                while: isAwaited, then: { .membership(.promoted($0, then: then)) }, &context)
        case .promoted(let result, let then):
            switch result {
            case .success: context.add(.note(.promotion(failure: nil)))
            case .failure(.notLeader): break
            case .failure(let error): context.add(.note(.promotion(failure: error)))
            }
            context.add(then(result))
        case .moveLeader(let target, let isAwaited, let then):
            // Raft waits until the target has all of the log.
            if core.isLeader { context.add(.proposeAll) }
            context.add(.membership(.transfer(to: target, while: isAwaited, then: then)))
        case .transfer(let target, let isAwaited, let then):
            transfer(to: target, while: isAwaited, then: then, &context)
        case .handOver(let reply):
            guard core.isLeader, core.confState.voters.count > 1, exchange(&stoppedTerm, with: core.term) != core.term
            else { return context.answer(reply, ()) }
            guard let successor = core.successor else {
                context.add(.note(.noSuccessor))
                return context.answer(reply, ())
            }
            take(.moveLeader(to: successor) { _ in .reply { reply(()) } }, &context)
        case .removed:
            if case .removed = state { return }
            state = .removed
            // The others shut a removed member out, often before it learns of the commit. That they do is the result.
            let rest = core.applied.cluster.sortedMembers.filter { $0.id != core.settings.memberID }
            for (id, then) in changes.sorted(by: { $0.key < $1.key }) {
                context.add(then(ownRemovals.contains(id) ? .success(rest) : .failure(.timedOut(.stopped))))
            }
            changes = [:]
            context.actions += [.note(.removed), .stopAsRemoved]
        }
    }

    private mutating func begin(
        _ wanted: MemberChange, while isAwaited: IsAwaited?, then: @escaping ConsensusAction.Then<Changed>,
        _ context: inout ConsensusContext
    ) {
        let propose: Proposing
        switch wanted {
        case .add(let urls, let isLearner, let seconds):
            propose = { core, now throws(MembershipChangeError) in
                try core.addMember(peerURLs: urls, isLearner: isLearner, unixSeconds: seconds, now: now)
            }
        case .remove(let id):
            propose = { core, now throws(MembershipChangeError) in try core.removeMember(id, now: now) }
        case .update(let id, let urls): propose = { core, now in core.updateMember(id, peerURLs: urls, now: now) }
        case .promote(let id, let token):
            let call = PromotionCall(
                learner: id, token: token, deadline: context.requestDeadline, isAwaited: isAwaited, then: then)
            return call.advance(&context)
        }
        let id = change(propose, while: isAwaited, then: then, &context)
        if let id, case .remove(context.core.settings.memberID) = wanted { ownRemovals.insert(id) }
    }

    /// Returns the id of the change, unless it is refused.
    @discardableResult
    private mutating func change(
        _ propose: Proposing, while isAwaited: IsAwaited? = nil, then: @escaping ConsensusAction.Then<Changed>,
        _ context: inout ConsensusContext
    ) -> UInt64? {
        do throws(MembershipChangeError) {
            let id = try propose(context.core, context.now)
            invariant(changes[id] == nil, "two membership changes have one id")
            changes[id] = then
            context.core.membershipChanges.keep(id, while: isAwaited)
            context.actions += [.proposeAll, .turn]
            return id
        } catch {
            if case .refused(let refusal) = error { context.add(.note(.refusedMembershipChange(refusal))) }
            context.add(then(.failure(error)))
            return nil
        }
    }

    private mutating func transfer(
        to target: UInt64, while isAwaited: IsAwaited?, then: @escaping ConsensusAction.Then<EtcdError?>,
        _ context: inout ConsensusContext
    ) {
        lastHandover += 1
        let from = context.core.leader
        do throws(EtcdError) {
            try context.core.moveLeader(to: target, token: lastHandover, while: isAwaited, now: context.now)
        } catch {
            return context.add(then(error))
        }
        handovers[lastHandover] = Handover(from: from, to: target, then: then)
        context.actions += [.note(.movesLeader(from: from, to: target)), .turn]
    }

    /// Takes the results of a turn.
    mutating func follow(
        _ results: [MembershipChangeResult], handovers ended: [(token: UInt64, error: EtcdError?)], isRemoved: Bool,
        _ context: inout ConsensusContext
    ) {
        for result in results {
            ownRemovals.remove(result.id)
            if let then = changes.removeValue(forKey: result.id) { context.add(then(result.members)) }
        }
        if isRemoved, case .member = state { state = .leaving(until: context.now + Self.removalDelay) }
        for (token, error) in ended {
            guard let handover = handovers.removeValue(forKey: token) else { continue }
            // What came during the transfer goes to the new leader, before the reply lets this member stop.
            if !context.core.isLeader { context.actions += [.proposeAll, .turn] }
            context.add(.note(.movedLeader(from: handover.from, to: handover.to, error)))
            context.add(handover.then(error))
        }
    }

    /// The member stops.
    mutating func end(_ context: inout ConsensusContext) {
        for then in changes.values { context.add(then(.failure(.timedOut(.stopped)))) }
        for handover in handovers.values { context.add(handover.then(.stopped)) }
        changes = [:]
        handovers = [:]
    }
}

extension ConsensusLoop {
    /// A transfer of leadership or a change of members overtakes no write. This member may stop right after, and what waits here
    /// would be lost.
    func proposeAll() {
        noteTerm()
        requests.propose(to: core, now: now, stamp: stamp, isLastChance: true)
    }
}
