/// Coalesces the clients' lease renewals. It does no I/O.
///
/// Each lease has at most one renewal in flight. Clients that ask meanwhile share the next one, which starts after
/// their requests, so no client gets a TTL longer than the lease has left. A renewal may be sent on several streams, and its first
/// response counts, however late.
struct CoalescedRenewals<Client> {
    private struct Lease {
        /// Tells the renewal in flight from earlier ones.
        var number: Int
        /// The clients that get the response in flight.
        var asked: [Client]
        /// The clients that asked since.
        var waiting: [Client] = []
    }

    private var leases: [Int64: Lease] = [:]
    private var lastNumber = 0
    /// By stream and lease, the numbers of the unanswered requests. The present stream is nil.
    private var sent: [ObjectIdentifier?: [Int64: [Int]]] = [:]

    /// The leases that are being renewed.
    var underWay: [Int64] { leases.keys.sorted() }
    var isEmpty: Bool { leases.isEmpty }

    /// Adds a client's renewal. Returns whether to send a request now.
    mutating func renew(_ lease: Int64, for client: Client) -> Bool {
        guard leases[lease] != nil else {
            begin(lease, for: [client])
            return true
        }
        leases[lease]?.waiting.append(client)
        return false
    }

    private mutating func begin(_ lease: Int64, for clients: [Client]) {
        lastNumber += 1
        leases[lease] = Lease(number: lastNumber, asked: clients)
        sent[nil, default: [:]][lease, default: []].append(lastNumber)
    }

    /// There is a new stream, on which all that are ``underWay`` are sent.
    mutating func opened() { sent[nil] = leases.mapValues { [$0.number] } }

    mutating func superseded(_ stream: ObjectIdentifier) { sent[stream] = sent.removeValue(forKey: nil) }
    mutating func forget(_ stream: ObjectIdentifier) { sent[stream] = nil }

    /// Handles the cluster's response for a lease. Returns the clients to notify, and whether to renew it again.
    mutating func answered(_ lease: Int64, late stream: ObjectIdentifier? = nil) -> (clients: [Client], asksAgain: Bool)
    {
        guard let numbers = sent[stream]?.removeValue(forKey: lease) else { return ([], false) }
        if numbers.count > 1 { sent[stream]?[lease] = Array(numbers.dropFirst()) }
        guard leases[lease]?.number == numbers.first, let answered = leases.removeValue(forKey: lease) else {
            return ([], false)
        }
        if !answered.waiting.isEmpty { begin(lease, for: answered.waiting) }
        return (answered.asked, !answered.waiting.isEmpty)
    }
}
