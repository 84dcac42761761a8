import EtcdCoordination
import EtcdRPC

/// What one connection of a client takes of that which all share. Its limits are its own: reaching them refuses nobody else.
final class ClientShare {
    var calls = CallQueue<UpstreamCall>()
    /// Whether its waiting calls are about to be looked at.
    var isDue = false
    /// Streams to the members that are not shared with all. A program has one or two, a load balancer those of many programs.
    var streams = Allowance(limit: 1_024)
    /// The bytes of its watches: half a million with usual keys.
    var watchBytes = Allowance(limit: 256 << 20)
    /// How many of its renewals have no answer yet.
    var renewals = 0
    /// The services for locks and elections, which limit how many calls wait in them.
    private(set) lazy var coordination = Self.coordinationMethods()

    static func coordinationMethods() -> [String: Method] {
        let waiting = WaitingCalls()
        return LockService(waiting: waiting).methods.merging(ElectionService(waiting: waiting).methods) { lock, _ in
            lock
        }
    }
}

/// An amount that is taken and given back in parts.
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

/// The shares of all connected clients. Belongs to the event loop.
final class ClientShares: @unchecked Sendable {
    private var shares: [String: ClientShare] = [:]

    func connected(_ peer: String) { shares[peer] = ClientShare() }
    func disconnected(_ peer: String) { shares[peer] = nil }

    /// Calls may outlive their connection: a lock that was waited for is cleaned up afterwards.
    subscript(peer: String) -> ClientShare { shares[peer] ?? ClientShare() }

    /// Locks and elections. They call the proxy's other methods, so they are below the namespace, too.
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
