import EtcdCoordination
import EtcdRPC

/// One client connection's quotas of the shared resources. Reaching them affects no other client.
final class ClientShare {
    /// Upstream streams that are not shared by all clients, and calls that wait for locks and elections. A load balancer may bring
    /// one for each node of the largest clusters.
    var streams = Allowance(limit: WaitingCalls.usualLimit)
    /// The memory for its watches: enough for half a million with typical keys.
    var watchBytes = Allowance(limit: 256 << 20)
    /// The number of its pending renewals.
    var renewals = 0
    /// The rest of the lock and election services, which limit their observers.
    private(set) lazy var coordination = Self.coordinationMethods()

    static func coordinationMethods() -> [String: Method] {
        let waiting = WaitingCalls()
        return LockService(waiting: waiting).methods.merging(ElectionService(waiting: waiting).methods) { lock, _ in
            lock
        }
    }
}

/// A quota that is acquired and released in parts.
struct Allowance {
    let limit: Int
    private var used = 0

    init(limit: Int) { self.limit = limit }

    /// Takes `amount` if that much is left.
    mutating func take(_ amount: Int) -> Bool {
        guard used + amount <= limit else { return false }
        used += amount
        return true
    }

    mutating func giveBack(_ amount: Int) { used -= amount }
}

/// The quotas of all connected clients. Confined to the event loop.
final class ClientShares: @unchecked Sendable {
    private var shares: [String: ClientShare] = [:]

    func connected(_ peer: String) { shares[peer] = ClientShare() }
    func disconnected(_ peer: String) { shares[peer] = nil }

    /// Calls may outlive their connection: an `Unlock` is carried out all the same.
    subscript(peer: String) -> ClientShare { shares[peer] ?? ClientShare() }

    /// The lock and election methods. They call the proxy's other methods, so the namespace applies to them too.
    var coordinationMethods: [String: Method] {
        var table = ClientShare.coordinationMethods()
        for (path, method) in table {
            switch method {
            case .unary:
                table[path] = .unary { [self] call, message in
                    if case .unary(let body) = self[call.peer].coordination[path] { body(call, message) }
                }
            case .stream(let common):
                table[path] = .stream { [self] call in
                    guard case .stream(let open) = self[call.peer].coordination[path] else { return common(call) }
                    return open(call)
                }
            }
        }
        return table
    }
}
