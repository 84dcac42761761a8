/// Coalesces the clients' lease renewals. It does no I/O.
///
/// Each lease has at most one renewal in flight. Clients that ask meanwhile share the next one, which starts after
/// their requests, so no client gets a TTL longer than the lease has left.
struct CoalescedRenewals<Client> {
    private struct Lease {
        /// The clients that get the response in flight.
        var asked: [Client]
        /// The clients that asked since.
        var waiting: [Client] = []
    }

    private var leases: [Int64: Lease] = [:]

    /// The leases that are being renewed.
    var underWay: [Int64] { leases.keys.sorted() }
    var isEmpty: Bool { leases.isEmpty }

    /// Adds a client's renewal. Returns whether to send a request now.
    mutating func renew(_ lease: Int64, for client: Client) -> Bool {
        guard leases[lease] != nil else {
            leases[lease] = Lease(asked: [client])
            return true
        }
        leases[lease]?.waiting.append(client)
        return false
    }

    /// Handles the cluster's response for a lease. Returns the clients to notify, and whether to renew it again.
    mutating func answered(_ lease: Int64) -> (clients: [Client], asksAgain: Bool) {
        guard let answered = leases.removeValue(forKey: lease) else { return ([], false) }
        if !answered.waiting.isEmpty { leases[lease] = Lease(asked: answered.waiting) }
        return (answered.asked, !answered.waiting.isEmpty)
    }
}
