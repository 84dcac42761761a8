import EtcdAPI
import EtcdApplier
import EtcdAuth
import EtcdMemberCore
import EtcdRPC
import NIOCore

/// Checks what each method requires of its caller, as etcd 3.7 does. The guard comes before the services, so that no
/// call can bypass it.
///
/// Permissions for keys are checked by the services, which have the request, and by every member when it applies the
/// request.
final class AuthGuard: Sendable {
    /// What a method requires of its caller.
    enum Demand: Equatable {
        /// Anyone may call it.
        case nothing
        /// Any existing user.
        case login
        /// The root role.
        case root
        /// It depends on the request: listing alarms requires a login, changing them the root role.
        case alarm
        /// The request's keys decide, in the service and when the request is applied.
        case keys
    }

    private let batchers: RequestBatchers
    var authority: Authority { batchers.authority }

    init(batchers: RequestBatchers) {
        self.batchers = batchers
    }

    /// What the method at `path` requires. Methods that etcd does not have are open, as gRPC's health and reflection
    /// are.
    static func demand(of path: String) -> Demand {
        guard let method = EtcdMethod(path: path) else { return .nothing }
        switch method {
        case .authenticate: return .nothing
        // Whether auth is enabled is no secret: clients ask before they log in.
        case .authStatus: return .nothing
        case .range, .rangeStream, .put, .deleteRange, .txn, .watch, .leaseKeepAlive: return .keys
        // Users may query themselves and their own roles without the root role.
        case .userGet, .roleGet: return .keys
        case .leaseGrant, .leaseRevoke, .leaseTimeToLive, .leaseLeases, .memberList, .status: return .login
        // They consist of calls that are guarded themselves.
        case .lock, .unlock, .campaign, .proclaim, .leader, .observe, .resign: return .keys
        case .alarm: return .alarm
        case .compact, .memberAdd, .memberRemove, .memberUpdate, .memberPromote, .defragment, .hash, .hashKV,
            .snapshot, .moveLeader, .downgrade:
            return .root
        case .authEnable, .authDisable, .userAdd, .userList, .userDelete, .userChangePassword,
            .userGrantRole, .userRevokeRole, .roleAdd, .roleList, .roleDelete, .roleGrantPermission,
            .roleRevokePermission:
            return .root
        }
    }

    /// `method`, which runs only for callers that may call it.
    func guarding(_ method: Method, at path: String) -> Method {
        let demand = Self.demand(of: path)
        guard demand != .nothing, let name = EtcdMethod(path: path) else { return method }
        switch method {
        case .unary(let body):
            return .unary { [batchers] call, message in
                guard batchers.authority.isEnabled else { return body(call, message) }
                batchers.whenTokenIsKnown(call, retrying: Self.retry(name, message)) { error in
                    if let error { return call.fail(Status(error)) }
                    let needed = demand == .alarm ? Self.demand(ofAlarm: message) : demand
                    if needed == .keys { return body(call, message) }
                    batchers.admit(call, { state, caller throws(EtcdError) in try Self.check(needed, state, caller) }) {
                        body(call, message)
                    }
                }
            }
        case .stream(let open):
            return .stream { [batchers] call in
                let authority = batchers.authority
                guard authority.isEnabled else { return open(call) }
                if authority.isAhead(call) {
                    return WaitingStream(call, name, batchers) { Self.open(open, call, demand, authority) }
                }
                return Self.open(open, call, demand, authority)
            }
        }
    }

    /// How long a call waits for its token: without end, unless etcd turns to the leader before it looks at the token.
    static func retry(_ method: EtcdMethod, _ message: [UInt8]) -> ReadRetry {
        needsLeaderFirst(method, message) ? .catchUp : .outages
    }

    private static func needsLeaderFirst(_ method: EtcdMethod, _ message: [UInt8]) -> Bool {
        switch method {
        case .leaseKeepAlive, .leader, .observe: true
        case .range, .rangeStream: message.withUnsafeBytes { try? RangeRequest(decoding: $0) }?.serializable == false
        case .memberList: (try? Etcdserverpb_MemberListRequest(serializedBytes: message))?.linearizable == true
        case .txn:
            message.withUnsafeBytes { try? TxnRequest(decoding: $0) }
                .map { TxnQuery.isReadOnly($0) && !TxnQuery.isSerializable($0) } ?? false
        default: false
        }
    }

    private static func open(
        _ open: (StreamCall) -> any StreamHandler, _ call: StreamCall, _ demand: Demand, _ authority: Authority
    ) -> any StreamHandler {
        do throws(EtcdError) {
            if demand != .keys {
                try authority.permit(call) { state, caller throws(EtcdError) in try check(demand, state, caller) }
            }
            return open(call)
        } catch {
            call.finish(Status(error))
            return RefusedStream()
        }
    }

    private static func check(_ demand: Demand, _ state: AuthState, _ caller: Caller) throws(EtcdError) {
        switch demand {
        case .nothing, .keys: break
        case .login, .alarm: try state.requireUser(caller)
        case .root: try state.requireRoot(caller)
        }
    }

    private static func demand(ofAlarm message: [UInt8]) -> Demand {
        let request = try? Etcdserverpb_AlarmRequest(serializedBytes: message)
        return request?.action == .get ? .login : .root
    }
}
