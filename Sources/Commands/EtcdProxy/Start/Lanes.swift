import EtcdMessages
import EtcdRPC

/// Assigns each client stream to the upstream stream that carries it.
final class Lanes: @unchecked Sendable {
    private let upstream: Upstream
    private let keyspace: Keyspace?
    private let metrics: ProxyMetrics
    private var watches: [Caller: WatchLane] = [:]
    private var renewals: [Caller: RenewalLane] = [:]

    init(_ upstream: Upstream, _ keyspace: Keyspace?, _ metrics: ProxyMetrics) {
        self.upstream = upstream
        self.keyspace = keyspace
        self.metrics = metrics
    }

    var methods: [String: Method] {
        [
            EtcdMethod.watch.path: .stream { [self] call in
                open(call) { caller, share in WatchStream(call, try watchLane(caller, share), share) }
            },
            EtcdMethod.leaseKeepAlive.path: .stream { [self] call in
                open(call) { caller, share in
                    let own = { [upstream] in
                        let (forwarder, release) = try upstream.slot(for: share)
                        return RenewalLane(caller, upstream, forwarder, emptied: release)
                    }
                    // When a user may not renew a lease, a member ends the whole stream without naming the lease.
                    return RenewalStream(
                        call, try caller.token == nil ? sharedLane(caller) : own(), share, ownLane: own)
                }
            },
        ]
    }

    private func open(
        _ call: StreamCall, _ handler: (Caller, ClientShare) throws -> any StreamHandler
    ) -> any StreamHandler {
        do {
            return try handler(Caller(call.metadata), upstream.shares[call.peer])
        } catch {
            return RefusedStream(call, Status(error))
        }
    }

    private func watchLane(_ caller: Caller, _ share: ClientShare) throws -> WatchLane {
        if let lane = watches[caller] { return lane }
        let (forwarder, release) = try upstream.slot(for: caller.token == nil ? nil : share)
        let lane = WatchLane(caller, upstream, forwarder, keyspace, metrics) { [unowned self] in
            watches[caller] = nil
            release()
        }
        watches[caller] = lane
        return lane
    }

    private func sharedLane(_ caller: Caller) throws -> RenewalLane {
        if let lane = renewals[caller] { return lane }
        let (forwarder, release) = try upstream.slot(for: nil)
        let lane = RenewalLane(caller, upstream, forwarder) { [unowned self] in
            renewals[caller] = nil
            release()
        }
        renewals[caller] = lane
        return lane
    }
}
