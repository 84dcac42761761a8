/// Work that walks many keys of a lease, or all leases. A crowd can ask for any amount of it, so it waits here, and each turn takes
/// no more of a lane than it would of the log.
struct LeaseWalks {
    /// No renewal waits behind other calls, and nothing that a stand-in can do behind what it cannot.
    enum Lane: Int, CaseIterable {
        case renewals, calls
        /// These ask the lessor, which takes a whole turn.
        case lessorRenewals, lessorCalls
    }

    private var lanes = Lane.allCases.map { _ in ArraySlice<(keys: Int, action: LoopAction)>() }
    private var count = 0
    /// Whether the work under way has waited for its turn.
    fileprivate(set) var isWalking = false

    var isEmpty: Bool { count == 0 }

    mutating func add(_ action: LoopAction, keys: Int, to lane: Lane) {
        lanes[lane.rawValue].append((keys, action))
        count += 1
    }

    fileprivate mutating func take(from lane: Lane) -> (keys: Int, action: LoopAction)? {
        guard let walk = lanes[lane.rawValue].popFirst() else { return nil }
        if lanes[lane.rawValue].isEmpty { lanes[lane.rawValue] = [] }
        count -= 1
        return walk
    }
}

extension LoopContext {
    /// Whether work on so many `keys` must wait. If so, `action` begins it again in its turn.
    mutating func postpones(keys: Int, in lane: LeaseWalks.Lane, _ action: @autoclosure () -> LoopAction) -> Bool {
        guard keys > longestWalk, !isStopping else { return false }
        add(.walk(keys: keys, lane, action()))
        return true
    }

    /// Those of `renewals` whose permissions may be checked now. The others are postponed.
    mutating func due(_ renewals: [Renewal], in lane: LeaseWalks.Lane, _ action: (Renewal) -> LoopAction) -> [Renewal] {
        guard renewals.contains(where: { $0.caller != nil }) else { return renewals }
        let permissions = LeasePermissions(self)
        return renewals.filter {
            !postpones(keys: permissions.keysToCheck(of: $0.lease, for: $0.caller), in: lane, action($0))
        }
    }
}

extension MemberLoop {
    /// Does this turn's share of the ``LeaseWalks``.
    func walkLeases() {
        guard !walks.isEmpty else { return }
        walks.isWalking = true
        defer { walks.isWalking = false }
        for lane in isStandingIn ? [.renewals, .calls] : LeaseWalks.Lane.allCases {
            var budget = core.workPerTurn
            while budget > 0, let walk = walks.take(from: lane) {
                budget -= walk.keys
                perform(walk.action)
            }
        }
    }
}
