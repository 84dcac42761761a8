import EtcdInvariants

/// Other members have another store, and no majority shows which is right. It lasts, across restarts too, until a majority agrees with
/// this member, the others are gone or have agreed, or an operator decides.
struct Dispute {
    /// The voter that would decide may just lag. So clients are refused only after this many pauses between comparisons.
    private static let gracePauses: Int64 = 2

    private(set) var opponents: Set<UInt64>
    private(set) var refusesClients: Bool
    /// Whether the difference may lie before the revisions that are compared next.
    var needsWholeStore: Bool
    private var openedAt: Int64 = 0

    /// The dispute of an earlier run, if there are `opponents`.
    init(_ opponents: Set<UInt64>) {
        self.opponents = opponents
        refusesClients = !opponents.isEmpty
        needsWholeStore = true
    }

    var isOpen: Bool { !opponents.isEmpty }

    mutating func add(_ members: [UInt64], inWholeStore: Bool, now: Int64, _ out: inout Outbox) {
        invariant(!members.isEmpty, "a dispute is with somebody")
        if !isOpen { (openedAt, needsWholeStore) = (now, inWholeStore) }
        guard !opponents.isSuperset(of: members) else { return }
        opponents.formUnion(members)
        needsWholeStore = needsWholeStore || inWholeStore
        out.add(.dispute(opponents))
    }

    mutating func drop(_ members: Set<UInt64>, _ out: inout Outbox) {
        guard !opponents.isDisjoint(with: members) else { return }
        opponents.subtract(members)
        out.add(.dispute(opponents))
        guard !isOpen, refusesClients else { return }
        refusesClients = false
        out.note(.refusesClients(false))
    }

    mutating func close(_ out: inout Outbox) { drop(opponents, &out) }

    /// To be called after each pause.
    mutating func follow(_ facts: Integrity.Facts, _ out: inout Outbox) {
        invariant(isOpen || !refusesClients, "clients are refused without a dispute")
        drop(facts.removed, &out)
        guard isOpen else { return }
        out.add(.readDecision)
        guard !refusesClients, facts.now - openedAt >= Self.gracePauses * facts.pause else { return }
        refusesClients = true
        out.note(.refusesClients(true))
    }
}
