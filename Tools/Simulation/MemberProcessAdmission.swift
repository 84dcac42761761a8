import EtcdAPI
import EtcdBudget

/// The memory for clients' writes, in the budget that the server uses.
struct RequestBudget {
    /// How long a write waits before its caller gives up, in microseconds.
    static let deadline: Int64 = 2_000_000
    /// After this time a connection's bytes may be parked, as those of the server's slow readers are.
    static let slowHolder: Int64 = 1_000
    static let parkingLimit = 100

    var budget: ByteBudget
    var waiting: [ByteBudget.Ticket: () -> Void] = [:]
    var largestClaim = 0

    /// Often so small that a few writes fill it. Under lasting conditions it is the server's, for which the bounds of
    /// progress hold.
    init(_ settings: SimulationSettings, random: SimulationRandom) {
        var random = random
        let isSmall = !settings.hasLastingConditions && random.one(in: 3)
        budget =
            isSmall
            ? ByteBudget(limit: random.pick([200, 2_000, 20_000]), modestPart: 8, parkingLimit: Self.parkingLimit)
            : ByteBudget(limit: 256 << 20)
    }
}

extension MemberProcess {
    /// Runs `propose` once the memory for a write is granted. It is held until the reply. Only requests with values ask,
    /// since the server lets small ones pass.
    func admit(
        _ kind: RaftRequestView.Kind, bytes: Int, connection: UInt64, reply: @escaping (Reply) -> Void,
        _ propose: @escaping (_ reply: @escaping (Reply) -> Void) -> Void
    ) {
        guard kind == .put || kind == .txn else { return propose(reply) }
        requests.largestClaim = max(requests.largestClaim, bytes)
        let proceed = { [unowned self] in
            world.recorder.check(
                requests.budget.used < requests.budget.ceiling + requests.largestClaim,
                "m\(machine.number) has granted \(requests.budget.used) bytes of \(requests.budget.limit)")
            if requests.budget.waiting > 0 {
                later(RequestBudget.slowHolder) { [self] in resume(requests.budget.park(connection)) }
            }
            propose { [unowned self] outcome in
                resume(requests.budget.release(bytes, of: connection))
                reply(outcome)
            }
        }
        if requests.budget.take(bytes, for: connection) { return proceed() }
        let ticket = requests.budget.enqueue(bytes, for: connection, user: 0)
        requests.waiting[ticket] = { [unowned self] in
            world.recorder.note(.waitedForMemory, machine.number, UInt64(bytes))
            proceed()
        }
        later(RequestBudget.deadline) { [self] in
            guard requests.budget.cancel(ticket, of: connection, user: 0) else { return }
            requests.waiting[ticket] = nil
            reply(.failure(.timeout))
        }
    }

    private func resume(_ granted: [ByteBudget.Ticket]) {
        let budget = requests.budget
        world.recorder.check(
            budget.used >= 0 && (0...RequestBudget.parkingLimit).contains(budget.parkedBytes),
            "m\(machine.number) has parked \(budget.parkedBytes) bytes beside \(budget.used)")
        for ticket in granted { if let next = requests.waiting.removeValue(forKey: ticket) { later(0, next) } }
    }
}
