/// How long each client may still wait for refreshes. Many reads in turn, perhaps under one deadline, then take hardly longer than
/// from etcd's cache. Times are milliseconds.
struct WaitBudget {
    /// By client, when its waits are made up for, and when the last ended.
    private var clients: [UInt64: (paidAt: Int64, waitedUntil: Int64)] = [:]

    func allowance(of client: UInt64, now: Int64, deadline: Int64) -> Int64 {
        let debt = max(0, (clients[client]?.paidAt ?? now) - now) / CacheLimits.waitingPart
        return min(CacheLimits.wait, (deadline - now) / CacheLimits.deadlinePart) - debt
    }

    /// Waits that overlap count once.
    mutating func charge(_ client: UInt64, since start: Int64, now: Int64) {
        let last = clients[client] ?? (start, start)
        let start = max(start, last.waitedUntil)
        if now > start { clients[client] = (max(start, last.paidAt) + CacheLimits.waitingPart * (now - start), now) }
    }

    mutating func forgetPaid(now: Int64) { clients = clients.filter { $0.value.paidAt > now } }
}
