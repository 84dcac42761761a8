import EtcdAPI
import EtcdMembership

/// What a protocol of ``ConsensusLoop`` wants from it. No protocol knows the loop or another protocol's state.
enum ConsensusAction {
    /// Addresses a result to whoever waits for it. It only builds a value, and changes nothing.
    typealias Then<Value> = (Value) -> ConsensusAction

    case note(ConsensusNote)
    /// Raft was asked for something, so another turn is due at once.
    case turn
    /// Goes into ``ConsensusLoop/Orders/replies``.
    case reply(() -> Void)
    /// A closure that the loop or its owner has passed in.
    case call(() -> Void)
    indirect case pause(milliseconds: Int64, then: ConsensusAction)
    /// Waits among the ``LeaseWalks``.
    indirect case walk(LeaseWalks.Walk, LeaseWalks.Lane)

    /// Gives Raft all writes that wait for room.
    case proposeAll
    /// A linearizable read.
    case read(deadline: Int64, then: Then<EtcdError?>)
    /// The same for renewals, which go to ``LeaseRenewals/finish(_:_:_:)``.
    case confirm([Renewal], deadline: Int64)
    case ask(Member, ConsensusErrand.Question, timeout: Int64, then: Then<ConsensusErrand.Outcome>)
    /// A failover ends this question.
    case askLeader(Member, ConsensusErrand.Question, timeout: Int64, then: Then<ConsensusErrand.Outcome>)
    case stopAsRemoved

    // Input for a protocol.
    case leases(LeaseCalls.Input)
    case membership(MembershipCalls.Input)
    case promotion(PromotionCall)
    case renew([Renewal])
    case renewals(LeaseRenewals.Input)

    static func replying<Value>(_ reply: @escaping ConsensusRequest.Reply<Value>) -> Then<Value> {
        { value in .reply { reply(value) } }
    }

    static func calling<Value>(_ body: @escaping (Value) -> Void) -> Then<Value> {
        { value in .call { body(value) } }
    }
}

/// What a protocol has for one transition, and what it wants done afterwards.
struct ConsensusContext: ~Copyable {
    let core: Consensus
    /// In milliseconds.
    let now: Int64
    /// Whether the member stops, so that nothing is tried again.
    let isStopping: Bool
    /// How many keys of a lease one call may walk without waiting.
    let longestWalk: Int
    var actions: [ConsensusAction] = []
    /// Apart from the actions, since a turn may have thousands.
    var renewals: [RenewalAnswer] = []

    /// When a request that begins now times out.
    var requestDeadline: Int64 { now + core.settings.requestTimeout }

    var header: ResponseHeader { core.header }

    mutating func add(_ action: ConsensusAction) { actions.append(action) }

    mutating func answer<Value>(_ reply: @escaping ConsensusRequest.Reply<Value>, _ value: Value) {
        add(.reply { reply(value) })
    }
}

extension ConsensusLoop {
    /// Runs a protocol's transition. Its actions are carried out when it is over, so none finds a protocol halfway through a change.
    @inline(__always)
    func run(_ transition: (inout ConsensusContext) -> Void) {
        var context = ConsensusContext(
            core: core, now: now, isStopping: errands.isClosed, longestWalk: walks.isWalking ? .max : pace.shortWalk)
        transition(&context)
        if !context.renewals.isEmpty { pending.renewals += context.renewals }
        for action in context.actions { perform(action) }
    }

    func perform(_ action: ConsensusAction) {
        switch action {
        case .note(let note): pending.notes.append(note)
        case .turn: wantsTurn = true
        case .reply(let body): pending.replies.append(body)
        case .call(let body): body()
        case .pause(let milliseconds, let next): pause(milliseconds) { [unowned self] in perform(next) }
        case .walk(let walk, let lane): walks.add(walk, to: lane)
        case .proposeAll: proposeAll()
        case .read(let deadline, let then): wait(for: .call(performing(then), deadline: deadline))
        case .confirm(let batch, let deadline): wait(for: .renewals(batch, deadline: deadline))
        case .ask(let member, let question, let timeout, let then):
            order(.ask(member, question, timeout: timeout), then: performing(then))
        case .askLeader(let leader, let question, let timeout, let then):
            ask(leader: leader, question, timeout: timeout, then: performing(then))
        case .stopAsRemoved: pending.stopsAsRemoved = true
        case .leases(let input): run { leases.take(input, &$0) }
        case .membership(let input): run { membership.take(input, &$0) }
        case .promotion(let call): run { call.advance(&$0) }
        case .renew(let batch): run { renewals.renew(batch, &$0) }
        case .renewals(let input): run { renewals.take(input, &$0) }
        }
    }

    private func performing<Value>(_ then: @escaping ConsensusAction.Then<Value>) -> (Value) -> Void {
        { [unowned self] in perform(then($0)) }
    }
}
