import EtcdAPI
import EtcdApplier
import EtcdBackend
import EtcdMembership

/// What a protocol beside puts and reads wants from the member's loop. No protocol knows the loop or another protocol's state.
enum LoopAction {
    /// Addresses a result to whoever waits for it. It only builds a value, and changes nothing.
    typealias Then<Value> = (Value) -> LoopAction

    case note(MemberNote)
    /// The core was asked for something, so another turn is due at once.
    case turn
    /// Goes into ``MemberLoop/Orders/replies``.
    case reply(() -> Void)
    /// A closure that the loop's owner has passed in.
    case call(() -> Void)
    /// Waits until the owner has carried out this turn's orders.
    indirect case deferred(LoopAction)
    indirect case pause(milliseconds: Int64, then: LoopAction)
    /// Waits among the ``LeaseWalks``.
    indirect case walk(LeaseWalks.Walk, LeaseWalks.Lane)

    /// The result comes when the entry is applied or times out.
    case propose([UInt8], id: UInt64, then: Then<Applier.Reply>)
    /// Gives Raft all writes that wait for room.
    case proposeAll
    /// A linearizable read.
    case read(deadline: Int64, then: Then<EtcdError?>)
    /// The same for renewals, which go to ``LeaseRenewals/finish(_:_:_:)``.
    case confirm([Renewal], deadline: Int64)
    case ask(Member, Errand.Question, timeout: Int64, then: Then<Errand.Outcome>)
    /// A failover ends this question.
    case askLeader(Member, Errand.Question, timeout: Int64, then: Then<Errand.Outcome>)

    indirect case backend(BackendWork.Order)
    case commit
    case awaitCommit(CommitWaiter)
    case retire(RetiredFile?)
    case stopAsRemoved

    // Input for a protocol.
    indirect case autopilot(AutopilotDuties.Input)
    case defragment(then: Then<EtcdError?>)
    case downgrade(DowngradeCall)
    case leases(LeaseCalls.Input)
    case membership(MembershipCalls.Input)
    case promotion(PromotionCall)
    case renew([Renewal])
    case renewals(LeaseRenewals.Input)
    indirect case storeV2(StoreV2Requests.Input)

    static func replying<Value>(_ reply: @escaping MemberRequest.Reply<Value>) -> Then<Value> {
        { value in .reply { reply(value) } }
    }

    static func calling<Value>(_ body: @escaping (Value) -> Void) -> Then<Value> {
        { value in .call { body(value) } }
    }
}

/// What a protocol is lent for one transition, and what it wants done afterwards.
struct LoopContext: ~Copyable {
    let core: MemberCore
    /// In milliseconds.
    let now: Int64
    /// Whether the member stops, so that nothing is tried again.
    let isStopping: Bool
    /// Whether another thread is using the state machine.
    let isStandingIn: Bool
    /// How many keys of a lease one call may walk without waiting.
    let longestWalk: Int
    var actions: [LoopAction] = []
    /// Apart from the actions, since a turn may have thousands.
    var renewals: [RenewalAnswer] = []

    /// When a request that begins now times out.
    var requestDeadline: Int64 { now + core.settings.requestTimeout }

    var header: ResponseHeader { isStandingIn ? core.settledOverview.header : core.header }

    mutating func add(_ action: LoopAction) { actions.append(action) }

    mutating func answer<Value>(_ reply: @escaping MemberRequest.Reply<Value>, _ value: Value) {
        add(.reply { reply(value) })
    }
}

extension MemberLoop {
    /// Runs a protocol's transition. Its actions are carried out when it is over, so none finds a protocol halfway through a change.
    @inline(__always)
    func run(_ transition: (inout LoopContext) -> Void) {
        var context = LoopContext(
            core: core, now: now, isStopping: errands.isClosed, isStandingIn: isStandingIn,
            longestWalk: walks.isWalking ? .max : pace.shortWalk)
        transition(&context)
        if !context.renewals.isEmpty { pending.renewals += context.renewals }
        for action in context.actions { perform(action) }
    }

    func perform(_ action: LoopAction) {
        switch action {
        case .note(let event): note(event)
        case .turn: asksForTurn()
        // The last orders' callbacks answer, too, and no orders follow them.
        case .reply(let body): if hasFinished { body() } else { pending.replies.append(body) }
        case .call(let body): body()
        case .deferred(let next): pending.callbacks.append { [unowned self] in perform(next) }
        case .pause(let milliseconds, let next): pause(milliseconds) { [unowned self] in perform(next) }
        case .walk(let walk, let lane): walks.add(walk, to: lane)
        case .propose(let entry, let id, let then):
            if errands.isClosed { return perform(then(.failure(.stopped))) }
            noteTerm()
            run { logged.propose(entry, id: id, then: then, &$0) }
        case .proposeAll: proposeAll()
        case .read(let deadline, let then): wait(for: .call(performing(then), deadline: deadline))
        case .confirm(let batch, let deadline): wait(for: .renewals(batch, deadline: deadline))
        case .ask(let member, let question, let timeout, let then):
            order(.ask(member, question, timeout: timeout), then: performing(then))
        case .askLeader(let leader, let question, let timeout, let then):
            ask(leader: leader, question, timeout: timeout, then: performing(then))
        case .backend(let work): pending.backendWork.append(work)
        case .commit: schedule.want()
        case .awaitCommit(let waiter): schedule.await(waiter)
        case .retire(let file): pending.retired = file
        case .stopAsRemoved: pending.stopsAsRemoved = true
        case .autopilot(let input): run { autopilot.take(input, autopilotActivity, &$0) }
        case .defragment(let then): run { defragmentations.add(then, &$0) }
        case .downgrade(let call): run { call.advance(publication.attributes, refusal: refusesRequests, &$0) }
        case .leases(let input): run { leases.take(input, &$0) }
        case .membership(let input): run { membership.take(input, &$0) }
        case .promotion(let call): run { call.advance(&$0) }
        case .renew(let batch): take(.renewals(batch))
        case .renewals(let input): run { renewals.take(input, &$0) }
        case .storeV2(let input): run { storeV2.take(input, &$0) }
        }
    }

    private func performing<Value>(_ then: @escaping LoopAction.Then<Value>) -> (Value) -> Void {
        { [unowned self] in perform(then($0)) }
    }
}
