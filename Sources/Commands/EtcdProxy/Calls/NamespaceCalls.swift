import EtcdAPI
import EtcdMessages
import EtcdRPC

/// Blocks calls that would reveal or change keys outside the namespace.
final class NamespaceCalls: @unchecked Sendable {
    /// Calls that read all keys. Administrative calls are forwarded, as by etcd's proxy: members guard them with auth.
    private static let closed: [EtcdMethod] = [.snapshot, .hash, .hashKV]

    private let calls: PassedCalls
    private let keyspace: Keyspace

    init(_ calls: PassedCalls, _ keyspace: Keyspace) {
        self.calls = calls
        self.keyspace = keyspace
    }

    var methods: [String: Method] {
        var table: [String: Method] = [:]
        for method in Self.closed {
            table[method.path] =
                method.kind == .unary
                ? .unary { call, _ in call.fail(.permissionDenied) }
                : .stream { call in RefusedStream(call, .permissionDenied) }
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
