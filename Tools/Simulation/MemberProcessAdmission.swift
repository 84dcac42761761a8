import EtcdAPI
import EtcdBudget

/// The memory for clients' writes, in the budget that the server uses.
struct RequestBudget {
    /// How long a write waits before its caller gives up, in microseconds.
    static let deadline: Int64 = 2_000_000
    /// A second of a holder's progress, in microseconds. Time passes faster here, so that waiting writes outlast a stall.
    static let second: Int64 = 1_000

    var budget: ByteBudget
    var waiting: [ByteBudget.Ticket: () -> Void] = [:]
    var largestClaim = 0
    var holders = Holders()
    /// What each connection holds for a request that it never finishes.
    var abandoned: [UInt64: Int] = [:]
    /// The connections among those that ``holders`` knows to have stalled.
    var stalled: Set<UInt64> = []
    let hasStallingClients: Bool

    /// Often so small that a few writes fill it. Under lasting conditions it is the server's, for which the bounds of
    /// progress hold.
    init(_ settings: SimulationSettings, random: SimulationRandom) {
        var random = random
        let isSmall = !settings.hasLastingConditions && random.one(in: 3)
        budget = ByteBudget(limit: isSmall ? random.pick([200, 2_000, 20_000]) : 256 << 20)
        hasStallingClients = isSmall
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
                requests.budget.used < requests.budget.limit + requests.largestClaim,
                "m\(machine.number) has granted \(requests.budget.used) bytes of \(requests.budget.limit)")
            if requests.hasStallingClients, bytes.isMultiple(of: 3) { abandonRequest(of: bytes, on: connection) }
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
        evictStalled()
        later(RequestBudget.deadline) { [self] in
            guard requests.budget.cancel(ticket, of: connection, user: 0) else { return }
            requests.waiting[ticket] = nil
            reply(.failure(.timeout))
        }
    }

    /// The client announces another request, and sends nothing of it.
    private func abandonRequest(of bytes: Int, on connection: UInt64) {
        guard requests.abandoned[connection] == nil, requests.budget.take(bytes, for: connection) else { return }
        requests.abandoned[connection] = bytes
        countSecond(of: connection, holding: bytes, HolderProgress())
    }

    private func countSecond(of connection: UInt64, holding bytes: Int, _ before: HolderProgress) {
        later(RequestBudget.second) { [self] in
            var progress = before
            progress.countSecond(total: 0)
            guard progress.isStalled(total: 0) else { return countSecond(of: connection, holding: bytes, progress) }
            requests.holders.note(Holders.Holding(stalled: bytes), of: connection)
            requests.stalled.insert(connection)
            evictStalled()
        }
    }

    private func evictStalled() {
        while let loser = requests.holders.nextLoser(under: requests.budget.waiting > 0 ? .waiting : .none)?.connection
        {
            let bytes = requests.abandoned.removeValue(forKey: loser) ?? 0
            let hadStalled = requests.stalled.remove(loser) != nil
            world.recorder.check(
                hadStalled && requests.stalled.allSatisfy { requests.abandoned[$0] ?? 0 <= bytes },
                "m\(machine.number) takes memory from another than the largest stalled holder")
            resume(requests.budget.release(bytes, of: loser))
            requests.holders.noteLoss()
        }
        world.recorder.check(
            requests.budget.waiting == 0 || requests.stalled.isEmpty,
            "m\(machine.number) lets writes wait for the memory of a stalled client")
    }

    private func resume(_ granted: [ByteBudget.Ticket]) {
        for ticket in granted { if let next = requests.waiting.removeValue(forKey: ticket) { later(0, next) } }
    }
}
