import EtcdAPI
import Synchronization

/// The users, the roles and whether auth is enabled, at one auth revision. It never changes, so any thread may use it.
///
/// This is the place to begin reading the module. `AuthStore` in `EtcdApplier` makes each new state as entries are applied.
package final class AuthState: Sendable {
    /// Whether permissions are checked.
    package let isEnabled: Bool
    /// Counts every change of users and roles.
    package let revision: UInt64
    package let users: [[UInt8]: User]
    package let roles: [[UInt8]: Role]
    /// The auth revisions since which users have had their passwords, for those whose passwords have changed since
    /// ``passwordsKnownSince``.
    package let passwordRevisions: [[UInt8]: UInt64]
    /// What happened to passwords before this revision is not known.
    package let passwordsKnownSince: UInt64
    /// The permissions of each user, computed when they are first needed.
    private let permissions = Mutex<[[UInt8]: UserPermissions]>([:])

    struct UserPermissions: Equatable, Sendable {
        var reads: KeyIntervals
        var writes: KeyIntervals
    }

    /// The access that a request needs to keys.
    package enum Access: Sendable {
        case read
        case write
    }

    package init(
        isEnabled: Bool, revision: UInt64, users: [[UInt8]: User], roles: [[UInt8]: Role],
        passwordRevisions: [[UInt8]: UInt64] = [:], passwordsKnownSince: UInt64 = 0
    ) {
        self.isEnabled = isEnabled
        self.revision = revision
        self.users = users
        self.roles = roles
        self.passwordRevisions = passwordRevisions
        self.passwordsKnownSince = passwordsKnownSince
    }

    /// No users, no roles, and auth disabled.
    package static let empty = AuthState(isEnabled: false, revision: 0, users: [:], roles: [:])

    /// The user `name`.
    package func user(_ name: String) -> User? { users[Array(name.utf8)] }

    /// The role `name`.
    package func role(_ name: String) -> Role? { roles[Array(name.utf8)] }

    /// The names of all users in the order of their bytes.
    package var userNames: [[UInt8]] { users.keys.sorted { $0.lexicographicallyPrecedes($1) } }

    /// The names of all roles in the order of their bytes.
    package var roleNames: [[UInt8]] { roles.keys.sorted { $0.lexicographicallyPrecedes($1) } }

    /// Whether both have the same stored records.
    package func hasSameRecords(as other: AuthState) -> Bool {
        isEnabled == other.isEnabled && revision == other.revision && users == other.users && roles == other.roles
    }

    /// A hash of who may do what, by which members compare it. Members of etcd 3.4 each salt a password themselves, and may count
    /// auth revisions differently, so neither is part of it.
    package var digest: UInt64 {
        // FNV-1a of each record. Their sum does not depend on the order.
        func hash(_ fields: [[UInt8]]) -> UInt64 {
            fields.reduce(0xcbf2_9ce4_8422_2325) { hash, field in
                field.reduce(hash &+ UInt64(field.count)) { ($0 ^ UInt64($1)) &* 0x100_0000_01b3 }
            }
        }
        let ofUsers = users.values.reduce(0) { $0 &+ hash([[], $1.name] + $1.roles) }
        let ofRoles = roles.values.reduce(0) { sum, role in
            role.permissions.reduce(sum &+ hash([role.name])) { $0 &+ hash([role.name, $1.encoded]) }
        }
        return ofUsers &+ ofRoles &+ (isEnabled ? 1 : 0)
    }

    // MARK: Checks

    /// Refuses `caller` when it may not read or write `key`, or the range up to `rangeEnd`, which is empty for the key
    /// alone and a zero byte for all keys from it on.
    package func check(
        _ caller: Caller, _ access: Access, _ key: [UInt8], _ rangeEnd: [UInt8] = []
    ) throws(EtcdError) {
        guard isEnabled else { return }
        if caller.revision == 0 { throw .userEmpty }
        if caller.revision < revision { throw .authOldRevision }
        guard let user = user(caller.user) else { throw .permissionDenied }
        if user.isRoot { return }
        let allowed = permissions(of: user)
        let keys = access == .read ? allowed.reads : allowed.writes
        let isAllowed =
            rangeEnd.isEmpty
            ? keys.contains(key) : keys.covers(key, rangeEnd == Permission.openEnd ? nil : rangeEnd)
        if !isAllowed { throw .permissionDenied }
    }

    /// The same for many keys. Finding the user takes longer than checking one.
    package func check(_ caller: Caller, _ access: Access, each keys: [[UInt8]]) throws(EtcdError) {
        guard isEnabled, let first = keys.first else { return }
        try check(caller, access, first)
        guard let user = user(caller.user), !user.isRoot else { return }
        let allowed = access == .read ? permissions(of: user).reads : permissions(of: user).writes
        if !keys.allSatisfy({ allowed.contains($0) }) { throw .permissionDenied }
    }

    /// Refuses a caller that is not a user: one without credentials, and one whose certificate or old token names a
    /// user that does not exist.
    package func requireUser(_ caller: Caller) throws(EtcdError) {
        guard isEnabled else { return }
        if caller.user.isEmpty { throw .userEmpty }
        if user(caller.user) == nil { throw .permissionDenied }
    }

    /// Refuses a caller without the root role.
    package func requireRoot(_ caller: Caller) throws(EtcdError) {
        guard isEnabled else { return }
        if caller.user.isEmpty { throw .userEmpty }
        guard let user = user(caller.user) else { throw .userNotFound }
        if !user.isRoot { throw .permissionDenied }
    }

    /// The caller that the entry of a lease's revocation names. Root may revoke whatever its auth revision, but older patches of
    /// etcd refuse one that has become stale. With a revision that never does, all members apply the entry alike.
    package func revoker(_ caller: Caller) -> Caller {
        isRoot(caller) ? Caller(user: caller.user, revision: .max) : caller
    }

    /// Whether `caller` has the root role, or auth is disabled.
    package func isRoot(_ caller: Caller) -> Bool {
        guard isEnabled else { return true }
        return user(caller.user)?.isRoot ?? false
    }

    /// The auth revision since which the user `name` has had its password, or the first one for which that is known.
    package func passwordRevision(of name: String) -> UInt64 {
        passwordRevisions[Array(name.utf8)] ?? passwordsKnownSince
    }

    /// Whether this state came after `other`. Enabling auth is the only change that does not raise the revision.
    package func isNewer(than other: AuthState) -> Bool {
        revision > other.revision || revision == other.revision && isEnabled && !other.isEnabled
    }

    /// Whether the user `name` has the same password and permissions here as in `earlier`, so that nothing it does has
    /// to be checked again.
    package func treatsAlike(_ name: String, as earlier: AuthState) -> Bool {
        if self === earlier { return true }
        guard isEnabled, earlier.isEnabled, let now = user(name), let before = earlier.user(name) else { return false }
        return now.passwordHash == before.passwordHash && now.isRoot == before.isRoot
            && permissions(of: now) == earlier.permissions(of: before)
    }

    /// Whether `caller` was granted `role`.
    package func hasRole(_ caller: Caller, _ role: String) -> Bool {
        user(caller.user)?.roles.contains(Array(role.utf8)) ?? false
    }

    /// The permissions of the user `name` for `access`, as etcd arranges them.
    package func tree(of name: String, _ access: Access, ordersByEnd: Bool) -> PermissionTree {
        let all = user(name)?.roles.flatMap { roles[$0]?.permissions ?? [] } ?? []
        return PermissionTree(all.filter { access == .read ? $0.kind.reads : $0.kind.writes }, ordersByEnd: ordersByEnd)
    }

    private func permissions(of user: User) -> UserPermissions {
        permissions.withLock { cache in
            if let known = cache[user.name] { return known }
            let all = user.roles.flatMap { roles[$0]?.permissions ?? [] }
            let found = UserPermissions(
                reads: KeyIntervals(all.filter(\.kind.reads)), writes: KeyIntervals(all.filter(\.kind.writes)))
            cache[user.name] = found
            return found
        }
    }
}
