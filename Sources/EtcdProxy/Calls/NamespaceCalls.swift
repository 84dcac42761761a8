import EtcdAPI
import EtcdMessages
import EtcdRPC

/// Keeps clients of a namespace from the calls that show or change what is outside of it.
final class NamespaceCalls: @unchecked Sendable {
    /// What programs need to work with their own keys. A method that is not listed is refused.
    private static let open: Set<EtcdMethod> = [
        .range, .rangeStream, .put, .deleteRange, .txn, .compact, .watch, .leaseGrant, .leaseKeepAlive,
        .leaseTimeToLive, .leaseLeases, .memberList, .status, .authStatus, .authenticate, .lock, .unlock, .campaign,
        .proclaim, .leader, .observe, .resign,
    ]

    private let calls: PassedCalls
    private let keyspace: Keyspace

    init(_ calls: PassedCalls, _ keyspace: Keyspace) {
        self.calls = calls
        self.keyspace = keyspace
    }

    var methods: [String: Method] {
        var table: [String: Method] = [:]
        for method in EtcdMethod.allCases where !Self.open.contains(method) {
            table[method.path] =
                method.kind == .unary
                ? .unary { call, _ in call.fail(.permissionDenied) }
                : .stream { call in RefusedStream(call, .permissionDenied) }
        }
        table[EtcdMethod.alarm.path] = .unary { [self] call, message in
            // Health checks list the alarms.
            let isListing = (try? Etcdserverpb_AlarmRequest(serializedBytes: message))?.action == .get
            if isListing { calls.pass(.alarm, call, message) } else { call.fail(.permissionDenied) }
        }
        table[EtcdMethod.leaseRevoke.path] = .unary { [self] call, message in revoke(call, message) }
        return table
    }

    /// Revokes a lease unless that would delete keys outside the namespace.
    private func revoke(_ call: UnaryCall, _ message: [UInt8]) {
        let question: [UInt8]
        do {
            var request = Etcdserverpb_LeaseTimeToLiveRequest()
            request.id = try Etcdserverpb_LeaseRevokeRequest(serializedBytes: message).id
            request.keys = true
            question = try request.serializedBytes()
        } catch {
            return call.fail(Status(.internal, "grpc: error unmarshalling request: \(error)"))
        }
        calls.ask(.leaseTimeToLive, call, Caller(call.metadata), question) { [self] reply in
            let keys = try Etcdserverpb_LeaseTimeToLiveResponse(serializedBytes: reply).keys
            guard keys.allSatisfy({ $0.starts(with: keyspace.prefix) }) else { throw Status.permissionDenied }
            calls.pass(.leaseRevoke, call, message)
            calls.upstream.flush()
        }
    }
}
