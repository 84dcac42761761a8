import EtcdAPI
import EtcdAuth
import FoundationEssentials

/// Users, roles and what they may do, as plainly as possible: the second opinion on the members' `AuthStore`.
struct PermissionModel: Equatable {
    struct User: Equatable {
        var password: [UInt8]
        var roles: Set<String> = []
    }

    /// What a role may do from a key to an end, which is the key's own when there is none. No client gives two ranges that
    /// begin at one key.
    struct Grant: Equatable {
        var end: String
        var kind: Permission.Kind
    }

    private(set) var isEnabled = false
    private(set) var revision: UInt64 = 1
    private(set) var users: [String: User] = [:]
    private(set) var roles: [String: [String: Grant]] = [:]

    // MARK: What is allowed

    func isRoot(_ caller: Caller) -> Bool { !isEnabled || users[caller.user]?.roles.contains("root") == true }

    /// Whether `caller` may do something of a kind with all keys from `key` to `end`, or with `key` when that is empty.
    func allows(_ caller: Caller, _ access: AuthState.Access, _ key: String, _ end: String = "") -> Bool {
        guard isEnabled else { return true }
        guard caller.revision >= revision, let user = users[caller.user] else { return false }
        if user.roles.contains("root") { return true }
        let end = end.isEmpty ? key + "\0" : end
        var ranges: [(start: String, end: String)] = []
        for role in user.roles {
            for (start, grant) in roles[role] ?? [:] where access == .read ? grant.kind.reads : grant.kind.writes {
                ranges.append((start, grant.end.isEmpty ? start + "\0" : grant.end))
            }
        }
        // Between two of these points nothing changes.
        let points = [key] + ranges.map(\.end).filter { $0 > key && $0 < end }
        return points.allSatisfy { point in ranges.contains { $0.start <= point && point < $0.end } }
    }

    // MARK: Changes

    /// Makes a change, and returns whether it succeeds.
    mutating func apply(_ kind: RaftRequestView.Kind, _ request: [UInt8], _ caller: Caller) throws -> Bool {
        guard isRoot(caller) else { return false }
        if kind == .authEnable {
            guard users["root"]?.roles.contains("root") == true else { return false }
            isEnabled = true
            return true
        }
        if kind == .authDisable {
            if isEnabled { revision += 1 }
            isEnabled = false
            return true
        }
        let before = self
        guard try change(kind, request) else { return false }
        if self != before || kind == .authUserChangePassword || kind == .authRoleGrantPermission { revision += 1 }
        return true
    }

    private mutating func change(_ kind: RaftRequestView.Kind, _ request: [UInt8]) throws -> Bool {
        switch kind {
        case .authUserAdd:
            let request = try Etcdserverpb_AuthUserAddRequest(serializedBytes: request)
            guard users[request.name] == nil else { return false }
            users[request.name] = User(password: Self.hash(request.hashedPassword))
        case .authUserDelete:
            let name = try Etcdserverpb_AuthUserDeleteRequest(serializedBytes: request).name
            if isEnabled && name == "root" { return false }
            return users.removeValue(forKey: name) != nil
        case .authUserChangePassword:
            let request = try Etcdserverpb_AuthUserChangePasswordRequest(serializedBytes: request)
            guard users[request.name] != nil else { return false }
            users[request.name]?.password = Self.hash(request.hashedPassword)
        case .authUserGrantRole:
            let request = try Etcdserverpb_AuthUserGrantRoleRequest(serializedBytes: request)
            guard users[request.user] != nil, request.role == "root" || roles[request.role] != nil else { return false }
            users[request.user]?.roles.insert(request.role)
        case .authUserRevokeRole:
            let request = try Etcdserverpb_AuthUserRevokeRoleRequest(serializedBytes: request)
            if isEnabled && request.name == "root" && request.role == "root" { return false }
            return users[request.name]?.roles.remove(request.role) != nil
        case .authRoleAdd:
            let name = try Etcdserverpb_AuthRoleAddRequest(serializedBytes: request).name
            guard roles[name] == nil else { return false }
            roles[name] = [:]
        case .authRoleDelete:
            let name = try Etcdserverpb_AuthRoleDeleteRequest(serializedBytes: request).role
            guard roles.removeValue(forKey: name) != nil else { return false }
            for user in users.keys { users[user]?.roles.remove(name) }
        case .authRoleGrantPermission:
            let request = try Etcdserverpb_AuthRoleGrantPermissionRequest(serializedBytes: request)
            let permission = Permission(request.perm)
            guard roles[request.name] != nil else { return false }
            roles[request.name]?[KeyValueModel.text(permission.key)] = Grant(
                end: KeyValueModel.text(permission.rangeEnd), kind: permission.kind)
        default:
            let request = try Etcdserverpb_AuthRoleRevokePermissionRequest(serializedBytes: request)
            let key = String(decoding: request.key, as: UTF8.self)
            guard roles[request.role]?[key]?.end == String(decoding: request.rangeEnd, as: UTF8.self) else {
                return false
            }
            roles[request.role]?[key] = nil
        }
        return true
    }

    private static func hash(_ text: String) -> [UInt8] { [UInt8](Data(base64Encoded: text) ?? Data()) }

    // MARK: A member's own

    /// Whether a member's users and roles are these.
    func agrees(with state: AuthState) -> Bool {
        guard state.isEnabled == isEnabled, state.revision == revision, state.userNames.count == users.count,
            state.roleNames.count == roles.count
        else { return false }
        return users.allSatisfy { name, user in
            state.user(name).map {
                $0.passwordHash == user.password && Set($0.roles.map(KeyValueModel.text)) == user.roles
            } ?? false
        }
            && roles.allSatisfy { name, grants in
                guard let role = state.role(name), role.permissions.count == grants.count else { return false }
                return role.permissions.allSatisfy {
                    grants[KeyValueModel.text($0.key)]
                        == Grant(end: KeyValueModel.text($0.rangeEnd), kind: $0.kind)
                }
            }
    }
}

extension RaftRequestView.Kind {
    /// Whether it changes users, roles, or whether they count.
    var concernsPermissions: Bool {
        switch self {
        case .authEnable, .authDisable, .authUserAdd, .authUserDelete, .authUserChangePassword, .authUserGrantRole,
            .authUserRevokeRole, .authRoleAdd, .authRoleDelete, .authRoleGrantPermission, .authRoleRevokePermission:
            true
        default: false
        }
    }
}

// MARK: - Requests for keys

extension KeyValueModel {
    /// Whether the caller of a request may make it.
    func allows(_ caller: Caller, _ kind: RaftRequestView.Kind, _ request: UnsafeRawBufferPointer) throws -> Bool {
        guard permissions.isEnabled else { return true }
        switch kind {
        case .put: return allows(caller, .put(try PutRequest(decoding: request)))
        case .deleteRange: return allows(caller, .deleteRange(try DeleteRangeRequest(decoding: request)))
        case .txn: return allows(caller, .txn(try TxnRequest(decoding: request)))
        case .leaseRevoke:
            return allows(caller, lease: try Etcdserverpb_LeaseRevokeRequest(serializedBytes: Array(request)).id)
        default: return true
        }
    }

    private func allows(_ caller: Caller, _ operation: RequestOp) -> Bool {
        switch operation {
        case .put(let put):
            return permissions.allows(caller, .write, Self.text(put.key)) && allows(caller, lease: put.lease)
                && (!put.prevKV || permissions.allows(caller, .read, Self.text(put.key)))
        case .deleteRange(let request):
            let (key, end) = (Self.text(request.key), Self.text(request.rangeEnd))
            return permissions.allows(caller, .write, key, end)
                && (!request.prevKV || permissions.allows(caller, .read, key, end))
        case .range(let range):
            return permissions.allows(caller, .read, Self.text(range.key), Self.text(range.rangeEnd))
        case .txn(let txn):
            return txn.compare.allSatisfy {
                permissions.allows(caller, .read, Self.text($0.key), Self.text($0.rangeEnd))
            } && (txn.success + txn.failure).allSatisfy { allows(caller, $0) }
        case .none: return true
        }
    }

    /// Who uses a lease must be allowed to write its keys.
    private func allows(_ caller: Caller, lease: Int64) -> Bool {
        permissions.isRoot(caller) || (leases[lease] ?? []).allSatisfy { permissions.allows(caller, .write, $0) }
    }
}
