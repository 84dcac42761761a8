/// Which renewals of leases are under way for which clients. Decides only.
///
/// A lease is renewed once at a time. Who asks meanwhile shares the next renewal, which begins after the question: so nobody is told
/// of more time than the lease has.
struct JoinedRenewals<Client> {
    private struct Lease {
        /// Those who get the answer that is under way.
        var asked: [Client]
        /// Those who came since.
        var waiting: [Client] = []
    }

    private var leases: [Int64: Lease] = [:]

    /// The leases that are being renewed.
    var underWay: [Int64] { leases.keys.sorted() }
    var isEmpty: Bool { leases.isEmpty }

    /// A client wants a lease renewed. Returns whether to ask the cluster now.
    mutating func renew(_ lease: Int64, for client: Client) -> Bool {
        guard leases[lease] != nil else {
            leases[lease] = Lease(asked: [client])
            return true
        }
        leases[lease]?.waiting.append(client)
        return false
    }

    /// The cluster has answered for a lease. Returns whom to tell, and whether to ask for it again.
    mutating func answered(_ lease: Int64) -> (clients: [Client], asksAgain: Bool) {
        guard let answered = leases.removeValue(forKey: lease) else { return ([], false) }
        if !answered.waiting.isEmpty { leases[lease] = Lease(asked: answered.waiting) }
        return (answered.asked, !answered.waiting.isEmpty)
    }
}
