import EtcdAPI
import EtcdApplier
import EtcdBackend
import EtcdConsensus
import EtcdDataDirectory
import EtcdMembership

/// What a protocol wants from the member's loop. No protocol knows the loop, the core or another protocol's state.
enum LoopAction {
    /// Addresses a result to whoever waits for it. It only builds a value, and changes nothing.
    typealias Then<Value> = (Value) -> LoopAction

    case note(MemberNote)
    /// Another turn is due at once.
    case turn
    /// Goes into ``MemberLoop/Orders/replies``.
    case reply(() -> Void)
    /// A closure that the loop's owner has passed in.
    case call(() -> Void)
    /// Waits until the owner has carried out this turn's orders.
    indirect case deferred(LoopAction)

    /// The result comes when the entry is applied or times out.
    case propose([UInt8], id: UInt64, then: Then<Applier.Reply>)
    /// Nothing waits for the result.
    indirect case tellRaft(AppliedReport.Request)
    /// A linearizable read.
    case read(deadline: Int64, then: Then<EtcdError?>)
    /// Promotes this learner, if this member leads.
    case promote(UInt64, then: Then<EtcdError?>)
    case ask(Member, Errand.Question, timeout: Int64, then: Then<Errand.Outcome>)

    indirect case backend(BackendWork.Order)
    case commit
    case awaitCommit(CommitWaiter)
    case retire(RetiredFile?)

    // Input for a protocol.
    indirect case autopilot(AutopilotDuties.Input)
    case defragment(then: Then<EtcdError?>)
    case downgrade(DowngradeCall)
    indirect case storeV2(StoreV2Requests.Input)

    static func replying<Value>(_ reply: @escaping MemberRequest.Reply<Value>) -> Then<Value> {
        { value in .reply { reply(value) } }
    }

    static func calling<Value>(_ body: @escaping (Value) -> Void) -> Then<Value> {
        { value in .call { body(value) } }
    }
}

/// What a protocol may use during one transition, and what it wants done afterwards. It has the state machine, and may read the rest.
struct LoopContext: ~Copyable {
    private let core: MemberCore
    /// In milliseconds.
    let now: Int64
    /// Whether the member stops, so that nothing is tried again.
    let isStopping: Bool
    var actions: [LoopAction] = []

    fileprivate init(_ core: MemberCore, now: Int64, isStopping: Bool) {
        self.core = core
        self.now = now
        self.isStopping = isStopping
    }

    var applier: Applier { core.applier }
    var mayUseStore: Bool { core.mayUseStore }
    var settings: MemberSettings { core.settings }
    var raft: RaftView { core.raft }
    var followers: FollowerProgress { core.followers }
    var isLeader: Bool { core.isLeader }
    var appliedIndex: UInt64 { core.appliedIndex }
    var hasAppliedInTerm: Bool { core.hasAppliedInTerm }
    var header: ResponseHeader { core.header }
    var history: HistoryRecord { core.history.record }
    var isDamaged: Bool { core.isDamaged }
    var otherMembers: [Member] { core.otherMembers }
    var clusterEntries: ClusterEntries { core.clusterEntries }

    func peerActiveSince(_ member: UInt64) -> Int64? { core.peerActiveSince(member) }

    func nextRequestID() -> UInt64 { core.nextRequestID() }

    mutating func add(_ action: LoopAction) { actions.append(action) }

    /// Proposes `entry`, for whose result nothing waits.
    mutating func submit(_ entry: [UInt8], id: UInt64) { add(.tellRaft(.propose(id: id, entry, isAwaited: false))) }

    mutating func answer<Value>(_ reply: @escaping MemberRequest.Reply<Value>, _ value: Value) {
        add(.reply { reply(value) })
    }
}

extension MemberLoop {
    /// Runs a protocol's transition. Its actions are carried out when it is over, so none finds a protocol halfway through a change.
    @inline(__always) @discardableResult
    func run<Result>(_ transition: (inout LoopContext) -> Result) -> Result {
        var context = LoopContext(core, now: now, isStopping: errands.isClosed)
        let result = transition(&context)
        for action in context.actions { perform(action) }
        return result
    }

    func perform(_ action: LoopAction) {
        switch action {
        case .note(let event): note(event)
        case .turn: asksForTurn()
        // The last orders' callbacks answer, too, and no orders follow them.
        case .reply(let body): if hasFinished { body() } else { pending.replies.append(body) }
        case .call(let body): body()
        case .deferred(let next): pending.callbacks.append { [unowned self] in perform(next) }
        case .propose(let entry, let id, let then):
            if errands.isClosed { return perform(then(.failure(.stopped))) }
            logged.add(id, then: then)
            core.requests.append(.propose(id: id, entry, isAwaited: true))
        case .tellRaft(let request): core.requests.append(request)
        case .read(let deadline, let then): read(deadline: deadline, then: performing(then))
        case .promote(let learner, let then): askRaft(then: performing(then)) { .promote(learner, token: $0) }
        case .ask(let member, let question, let timeout, let then):
            order(.ask(member, question, timeout: timeout), then: performing(then))
        case .backend(let work): pending.backendWork.append(work)
        case .commit: schedule.want()
        case .awaitCommit(let waiter): schedule.await(waiter)
        case .retire(let file): pending.retired = file
        case .autopilot(let input): run { autopilot.take(input, autopilotActivity, &$0) }
        case .defragment(let then): run { defragmentations.add(then, &$0) }
        case .downgrade(let call): run { call.advance(publication.attributes, refusal: refusesRequests, &$0) }
        case .storeV2(let input): run { storeV2.take(input, &$0) }
        }
    }

    private func performing<Value>(_ then: @escaping LoopAction.Then<Value>) -> (Value) -> Void {
        { [unowned self] in perform(then($0)) }
    }
}
