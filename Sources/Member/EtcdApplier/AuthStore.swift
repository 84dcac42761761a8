import EtcdAPI
import EtcdAuth
import EtcdBackend
import EtcdBolt
import EtcdWireFormat

/// The users and roles of the cluster. They are part of the state machine,
/// changed by log entries alone, and kept in the backend's buckets `auth`, `authUsers` and `authRoles` as etcd keeps
/// them.
///
/// The store is synchronous and owned by the thread that applies entries. Each change makes a new ``AuthState`` and
/// publishes it through ``AuthPublisher``. ``Authorisation`` checks requests against such a state.
package final class AuthStore {
    private static let enabledKey = Array("authEnabled".utf8)
    private static let revisionKey = Array("authRevision".utf8)

    /// The users and roles according to the applied entries.
    package private(set) var state: AuthState
    /// Where other threads see them.
    package private(set) var publisher: AuthPublisher
    private let backend: Backend

    /// The users and roles in `backend`. They are not shown through `publisher` until ``publish()``.
    package init(backend: Backend, publisher: AuthPublisher = AuthPublisher()) throws(BackendError) {
        self.backend = backend
        self.publisher = publisher
        var users: [[UInt8]: User] = [:]
        for (name, bytes) in try backend.all(.authUsers) {
            users[name] = try Self.decode("user", backend) { () throws(WireError) in
                try bytes.span.withUnsafeBytes { (bytes) throws(WireError) in try User(decoding: bytes) }
            }
        }
        var roles: [[UInt8]: Role] = [:]
        for (name, bytes) in try backend.all(.authRoles) {
            roles[name] = try Self.decode("role", backend) { () throws(WireError) in
                try bytes.span.withUnsafeBytes { (bytes) throws(WireError) in try Role(decoding: bytes) }
            }
        }
        let revision = try backend.get(.auth, Self.revisionKey) ?? []
        guard revision.isEmpty || revision.count == 8 else {
            throw .corrupt(path: backend.path, what: "the auth revision has \(revision.count) bytes instead of 8")
        }
        // A store that was never used is at 1; 0 is for callers that have not logged in.
        let number = max(1, revision.reduce(0) { $0 << 8 | UInt64($1) })
        state = AuthState(
            isEnabled: try backend.get(.auth, Self.enabledKey) == [1], revision: number, users: users, roles: roles,
            passwordsKnownSince: number)
        // As etcd does when it first opens the file, so that the files of all members are equal.
        if revision.isEmpty { storeRevision(number) }
    }

    private static func decode<Record>(
        _ what: String, _ backend: Backend, _ body: () throws(WireError) -> Record
    ) throws(BackendError) -> Record {
        do throws(WireError) {
            return try body()
        } catch {
            throw .corrupt(path: backend.path, what: "a \(what) in the backend: \(error)")
        }
    }

    /// Shows the state to other threads; called once this state machine is the one in use.
    package func publish() { publisher.publish(state) }

    /// Shows the state through `publisher` from now on. If that showed an older one, as after a leader's snapshot, all
    /// tokens are invalidated, because the skipped entries may have invalidated some of them.
    package func publish(through publisher: AuthPublisher) {
        if publisher.latest.revision != state.revision { publisher.tokens?.invalidateAll() }
        self.publisher = publisher
        publish()
    }

    // MARK: On and off

    /// Enables auth: permissions are checked from now on. The user root must exist and have the role root.
    package func enable() throws(EtcdError) {
        if state.isEnabled { return publisher.note(.alreadyEnabled) }
        guard let root = state.users[User.root] else { throw .rootUserNotExist }
        guard root.isRoot else { throw .rootRoleNotExist }
        backend.put(.auth, Self.enabledKey, [1])
        set(isEnabled: true)
        publisher.note(.enabled)
    }

    /// Disables auth, and invalidates all tokens.
    package func disable() {
        guard state.isEnabled else { return }
        backend.put(.auth, Self.enabledKey, [0])
        publisher.tokens?.invalidateAll()
        set(isEnabled: false, revision: nextRevision())
        publisher.note(.disabled)
    }

    // MARK: Users

    /// Refuses a name that is too long for a key of the backend's file. Members of etcd crash on an entry with such a
    /// name, now and at every start, so none may get into the log.
    package static func checkLength(of name: some Collection<UInt8>) throws(EtcdError) {
        guard name.count > BoltLimit.keySize else { return }
        throw EtcdError(.invalidArgument, "etcdserver: name is longer than \(BoltLimit.keySize) bytes")
    }

    /// Adds a user with a hashed password, or one that has none.
    package func addUser(_ name: [UInt8], passwordHash: [UInt8], hasNoPassword: Bool) throws(EtcdError) {
        if name.isEmpty { throw .userEmpty }
        try Self.checkLength(of: name)
        guard state.users[name] == nil else { throw .userAlreadyExists }
        put(
            User(name: name, passwordHash: hasNoPassword ? [] : passwordHash, hasNoPassword: hasNoPassword),
            hasNewPassword: true)
        publisher.note(.userAdded(Self.text(name)))
    }

    /// Removes a user and its tokens. The user root cannot be removed while auth is enabled.
    package func deleteUser(_ name: [UInt8]) throws(EtcdError) {
        if state.isEnabled && name == User.root {
            publisher.note(.rootUserKept)
            throw .invalidAuthManagement
        }
        guard let user = state.users[name] else { throw .userNotFound }
        backend.delete(.authUsers, name)
        var users = state.users
        users[name] = nil
        var passwordRevisions = state.passwordRevisions
        passwordRevisions[name] = nil
        invalidateTokens(of: name)
        set(revision: nextRevision(), users: users, passwordRevisions: passwordRevisions)
        publisher.note(.userDeleted(Self.text(name), roles: Self.texts(user.roles)))
    }

    /// Changes a user's password and invalidates its tokens. A user without password keeps having none.
    package func changePassword(_ name: [UInt8], passwordHash: [UInt8]) throws(EtcdError) {
        guard var user = state.users[name] else { throw .userNotFound }
        user.passwordHash = user.hasNoPassword ? [] : passwordHash
        invalidateTokens(of: name)
        put(user, hasNewPassword: true)
        publisher.note(.passwordChanged(Self.text(name), roles: Self.texts(user.roles)))
    }

    /// Grants a role to a user. The role root need not exist. Granting a role that the user already has changes
    /// nothing.
    package func grantRole(_ role: [UInt8], to name: [UInt8]) throws(EtcdError) {
        guard var user = state.users[name] else { throw .userNotFound }
        guard role == Role.root || state.roles[role] != nil else { throw .roleNotFound }
        if user.roles.contains(role) {
            publisher.note(
                .roleAlreadyGranted(Self.text(role), to: Self.text(name), roles: Self.texts(user.roles)))
            return
        }
        user.roles.append(role)
        user.roles.sort { $0.lexicographicallyPrecedes($1) }
        put(user)
        publisher.note(.roleGranted(Self.text(role), to: Self.text(name), roles: Self.texts(user.roles)))
    }

    /// Revokes a role from a user. The user root keeps the role root while auth is enabled.
    package func revokeRole(_ role: [UInt8], from name: [UInt8]) throws(EtcdError) {
        if state.isEnabled && name == User.root && role == Role.root {
            publisher.note(.rootRoleNotRevoked)
            throw .invalidAuthManagement
        }
        guard var user = state.users[name] else { throw .userNotFound }
        guard user.roles.contains(role) else { throw .roleNotGranted }
        let before = user.roles
        user.roles.removeAll { $0 == role }
        put(user)
        publisher.note(
            .roleRevoked(
                Self.text(role), from: Self.text(name), before: Self.texts(before), after: Self.texts(user.roles)))
    }

    // MARK: Roles

    /// Adds a role without permissions.
    package func addRole(_ name: [UInt8]) throws(EtcdError) {
        if name.isEmpty { throw .roleEmpty }
        try Self.checkLength(of: name)
        guard state.roles[name] == nil else { throw .roleAlreadyExists }
        put(Role(name: name))
        publisher.note(.roleAdded(Self.text(name)))
    }

    /// Removes a role, from its users, too. The role root cannot be removed while auth is enabled.
    package func deleteRole(_ name: [UInt8]) throws(EtcdError) {
        if state.isEnabled && name == Role.root {
            publisher.note(.rootRoleKept)
            throw .invalidAuthManagement
        }
        guard state.roles[name] != nil else { throw .roleNotFound }
        backend.delete(.authRoles, name)
        var roles = state.roles
        roles[name] = nil
        var users = state.users
        for (userName, user) in state.users where user.roles.contains(name) {
            var user = user
            user.roles.removeAll { $0 == name }
            users[userName] = user
            backend.put(.authUsers, userName, user.encoded)
        }
        set(revision: nextRevision(), users: users, roles: roles)
        publisher.note(.roleDeleted(Self.text(name)))
    }

    /// Grants a permission to a role, in place of one that it has for the same range.
    package func grantPermission(_ permission: Permission, to name: [UInt8]) throws(EtcdError) {
        guard var role = state.roles[name] else { throw .roleNotFound }
        // etcd looks only at the first permission for the key, so a second range from the same key is added again each
        // time.
        let first = role.permissions.firstIndex { !$0.key.lexicographicallyPrecedes(permission.key) }
        if let first, role.permissions[first].key == permission.key,
            role.permissions[first].rangeEnd == permission.rangeEnd
        {
            role.permissions[first] = permission
        } else {
            role.permissions.append(permission)
            role.permissions = GoSort.sorted(role.permissions) { $0.key.lexicographicallyPrecedes($1.key) }
        }
        put(role)
        publisher.note(.permissionGranted(permission, to: Self.text(name)))
    }

    /// Revokes a role's permission for a range.
    package func revokePermission(
        key: [UInt8], rangeEnd: [UInt8], from name: [UInt8]
    ) throws(EtcdError) {
        guard var role = state.roles[name] else { throw .roleNotFound }
        let before = role.permissions.count
        role.permissions.removeAll { $0.key == key && $0.rangeEnd == rangeEnd }
        if role.permissions.count == before { throw .permissionNotGranted }
        put(role)
        publisher.note(.permissionRevoked(key: key, rangeEnd: rangeEnd, from: Self.text(name)))
    }

    // MARK: Logins

    /// Records that `name` has logged in with `token`. The password was checked before it was proposed.
    package func authenticate(_ name: String, token: String, now: Int64) throws(EtcdError) {
        guard state.isEnabled else { throw .authNotEnabled }
        guard let user = state.user(name), !user.hasNoPassword else { throw .authFailed }
        publisher.tokens?.assign(token, user: name, now: now)
        publisher.note(.loggedIn(name, token: token))
    }

    // MARK: Changes

    private func put(_ user: User, hasNewPassword: Bool = false) {
        backend.put(.authUsers, user.name, user.encoded)
        var users = state.users
        users[user.name] = user
        let revision = nextRevision()
        var passwordRevisions = state.passwordRevisions
        if hasNewPassword { passwordRevisions[user.name] = revision }
        set(revision: revision, users: users, passwordRevisions: passwordRevisions)
    }

    private func put(_ role: Role) {
        backend.put(.authRoles, role.name, role.encoded)
        var roles = state.roles
        roles[role.name] = role
        set(revision: nextRevision(), roles: roles)
    }

    private func nextRevision() -> UInt64 {
        storeRevision(state.revision + 1)
        return state.revision + 1
    }

    private func storeRevision(_ revision: UInt64) {
        backend.put(.auth, Self.revisionKey, (0..<8).map { UInt8(truncatingIfNeeded: revision >> (56 - 8 * $0)) })
    }

    private func set(
        isEnabled: Bool? = nil, revision: UInt64? = nil, users: [[UInt8]: User]? = nil, roles: [[UInt8]: Role]? = nil,
        passwordRevisions: [[UInt8]: UInt64]? = nil
    ) {
        state = AuthState(
            isEnabled: isEnabled ?? state.isEnabled, revision: revision ?? state.revision,
            users: users ?? state.users, roles: roles ?? state.roles,
            passwordRevisions: passwordRevisions ?? state.passwordRevisions,
            passwordsKnownSince: state.passwordsKnownSince)
        publish()
    }

    /// Called before the new state is published, so that a thread that sees the new state finds none of these tokens.
    private func invalidateTokens(of name: [UInt8]) {
        publisher.tokens?.invalidate(user: Self.text(name))
    }

    private static func text(_ name: [UInt8]) -> String { String(decoding: name, as: UTF8.self) }

    private static func texts(_ names: [[UInt8]]) -> [String] { names.map(text) }
}
