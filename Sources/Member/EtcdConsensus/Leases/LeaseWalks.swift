import EtcdAPI

/// Work that walks many keys of a lease, or all leases. A crowd can ask for any amount of it, so it waits here, and each turn takes
/// only a share of each lane. Leases take turns, so a crowd at one of them delays another by one walk.
struct LeaseWalks {
    /// No renewal waits behind other calls.
    enum Lane: Int, CaseIterable {
        case renewals, confirmedRenewals, calls
    }

    struct Walk {
        /// 0 for all of them.
        var lease: Int64
        var keys: Int
        var action: ConsensusAction

        /// Takes over renewals that need the same check as its own.
        fileprivate func joins(_ other: Walk, _ joined: inout [Renewal]) -> Bool {
            guard let own = renewals, let theirs = other.renewals, own.error == theirs.error,
                own.batch.first?.caller == theirs.batch.first?.caller
            else { return false }
            joined += theirs.batch
            return true
        }

        fileprivate var renewals: (batch: [Renewal], error: EtcdError?)? {
            switch action {
            case .renew(let batch): (batch, nil)
            case .renewals(.confirmedRenewals(let batch, let error)): (batch, error)
            default: nil
            }
        }
    }

    private struct Queue {
        var turns: ArraySlice<Int64> = []
        var walks: [Int64: ArraySlice<Walk>] = [:]
    }

    private var lanes = Lane.allCases.map { _ in Queue() }
    private var count = 0
    /// Whether the work under way has waited for its turn.
    fileprivate(set) var isWalking = false

    var isEmpty: Bool { count == 0 }

    mutating func add(_ walk: Walk, to lane: Lane) {
        if lanes[lane.rawValue].walks[walk.lease] == nil { lanes[lane.rawValue].turns.append(walk.lease) }
        lanes[lane.rawValue].walks[walk.lease, default: []].append(walk)
        count += 1
    }

    /// One user's renewals of a lease come out together.
    mutating func take(from lane: Lane) -> Walk? {
        guard let lease = lanes[lane.rawValue].turns.popFirst(),
            var rest = lanes[lane.rawValue].walks.removeValue(forKey: lease), var walk = rest.popFirst()
        else { return nil }
        count -= 1 + rest.count
        if let (batch, error) = walk.renewals {
            var joined = batch
            rest = rest.filter { !walk.joins($0, &joined) }[...]
            walk.action = lane == .renewals ? .renew(joined) : .renewals(.confirmedRenewals(joined, error))
        }
        guard !rest.isEmpty else { return walk }
        count += rest.count
        lanes[lane.rawValue].walks[lease] = rest
        lanes[lane.rawValue].turns.append(lease)
        return walk
    }
}

extension ConsensusContext {
    /// Whether work on so many `keys` must wait. If so, `action` begins it again in its turn.
    mutating func postpones(
        keys: Int, of lease: Int64, in lane: LeaseWalks.Lane, _ action: @autoclosure () -> ConsensusAction
    ) -> Bool {
        guard keys > longestWalk, !isStopping else { return false }
        add(.walk(LeaseWalks.Walk(lease: lease, keys: keys, action: action()), lane))
        return true
    }

    /// Those of `renewals` whose permissions may be checked now. The others are postponed.
    mutating func due(_ renewals: [Renewal], in lane: LeaseWalks.Lane, _ action: (Renewal) -> ConsensusAction)
        -> [Renewal]
    {
        guard renewals.contains(where: { $0.caller != nil }) else { return renewals }
        let permissions = LeasePermissions(self)
        return renewals.filter {
            !postpones(keys: permissions.keysToCheck(of: $0.lease, for: $0.caller), of: $0.lease, in: lane, action($0))
        }
    }
}

extension ConsensusLoop {
    /// Does this turn's share of the ``LeaseWalks``.
    func walkLeases() {
        guard !walks.isEmpty else { return }
        walks.isWalking = true
        defer { walks.isWalking = false }
        for lane in LeaseWalks.Lane.allCases {
            var budget = pace.walkPerTurn
            while budget > 0, let walk = walks.take(from: lane) {
                budget -= walk.keys
                perform(walk.action)
            }
        }
    }
}
