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
    typealias IsAwaited = MemberRequest.IsAwaited
    typealias Proposing = (MemberCore, _ now: Int64) throws(MembershipChangeError) -> UInt64

    enum Input {
        case change(MemberChange, while: IsAwaited? = nil, MemberRequest.Reply<MemberRequest.Members>)
        case changed(Changed, MemberRequest.Reply<MemberRequest.Members>)
        /// Promotes this learner, if this member leads.
        case promoteHere(UInt64, while: IsAwaited? = nil, then: LoopAction.Then<Changed>)
        case promoted(Changed, then: LoopAction.Then<Changed>)
        case moveLeader(to: UInt64, while: IsAwaited? = nil, then: LoopAction.Then<EtcdError?>)
        /// The second half of that, once Raft has all writes that waited.
        case transfer(to: UInt64, while: IsAwaited?, then: LoopAction.Then<EtcdError?>)
        /// Transfers leadership before this member stops, if it leads and another member can take over.
        case handOver(MemberRequest.Reply<Void>)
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
        var then: LoopAction.Then<EtcdError?>
    }

    /// A removed member stops this much later, in milliseconds: until then it tells the others what is committed.
    private static let removalDelay: Int64 = 1_000

    private var state = State.member
    private var changes: [UInt64: LoopAction.Then<Changed>] = [:]
    /// Those of the changes that remove this member.
    private var ownRemovals: Set<UInt64> = []
    private var handovers: [UInt64: Handover] = [:]
    private var lastHandover: UInt64 = 0
    /// The last term in which a stop has tried to hand over.
    private var stoppedTerm: UInt64?

    /// When ``Input/removed`` is due.
    var deadline: Int64 { if case .leaving(let time) = state { time } else { .max } }

    mutating func take(_ input: Input, _ context: inout LoopContext) {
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
            let rest = core.applier.cluster.sortedMembers.filter { $0.id != core.settings.memberID }
            for (id, then) in changes.sorted(by: { $0.key < $1.key }) {
                context.add(then(ownRemovals.contains(id) ? .success(rest) : .failure(.timedOut(.stopped))))
            }
            changes = [:]
            context.actions += [.note(.removed), .stopAsRemoved]
        }
    }

    private mutating func begin(
        _ wanted: MemberChange, while isAwaited: IsAwaited?, then: @escaping LoopAction.Then<Changed>,
        _ context: inout LoopContext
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
    mutating func change(
        _ propose: Proposing, while isAwaited: IsAwaited? = nil, then: @escaping LoopAction.Then<Changed>,
        _ context: inout LoopContext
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
        to target: UInt64, while isAwaited: IsAwaited?, then: @escaping LoopAction.Then<EtcdError?>,
        _ context: inout LoopContext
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
    mutating func follow(_ output: borrowing MemberCore.Output, _ context: inout LoopContext) {
        for result in output.changes {
            ownRemovals.remove(result.id)
            if let then = changes.removeValue(forKey: result.id) { context.add(.deferred(then(result.members))) }
        }
        follow(handovers: output.handovers, &context)
        if output.removedSelf, case .member = state { state = .leaving(until: context.now + Self.removalDelay) }
    }

    mutating func follow(handovers ended: [(token: UInt64, error: EtcdError?)], _ context: inout LoopContext) {
        for (token, error) in ended {
            guard let handover = handovers.removeValue(forKey: token) else { continue }
            // What came during the transfer goes to the new leader, before the reply lets this member stop.
            if !context.core.isLeader { context.add(.proposeAll) }
            context.add(.note(.movedLeader(from: handover.from, to: handover.to, error)))
            let next = handover.then(error)
            if context.isStandingIn, case .reply = next { context.add(next) } else { context.add(.deferred(next)) }
        }
    }

    /// The member stops.
    mutating func end(_ context: inout LoopContext) {
        for then in changes.values { context.add(.deferred(then(.failure(.timedOut(.stopped))))) }
        for handover in handovers.values { context.add(.deferred(handover.then(.stopped))) }
        changes = [:]
        handovers = [:]
    }
}

extension MemberLoop {
    /// Has `propose` propose a membership change, and calls `answer` when it is applied or refused.
    package func change(
        _ propose: (MemberCore, _ now: Int64) throws(MembershipChangeError) -> UInt64,
        _ answer: @escaping (Result<[Member], MembershipChangeError>) -> Void
    ) {
        run { membership.change(propose, then: LoopAction.calling(answer), &$0) }
    }

    /// Transfers leadership to `target`, and calls `answer` when that has succeeded or failed.
    package func moveLeader(to target: UInt64, _ answer: @escaping (EtcdError?) -> Void) {
        perform(.membership(.moveLeader(to: target, then: LoopAction.calling(answer))))
    }

    /// A transfer of leadership or a change of members overtakes no write. This member may stop right after, and what waits here
    /// would be lost.
    func proposeAll() {
        noteTerm()
        requests.propose(to: core, now: now, stamp: stamp, isLastChance: true)
    }
}
