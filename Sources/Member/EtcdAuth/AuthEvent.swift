/// What an applied entry did to users and roles, or why it did nothing, for a log of such changes.
package enum AuthEvent: Equatable, Sendable {
    case enabled
    case alreadyEnabled
    case disabled
    case userAdded(String)
    case userDeleted(String, roles: [String])
    /// The user root must stay while auth is enabled.
    case rootUserKept
    case passwordChanged(String, roles: [String])
    /// `roles` are those that the user has now.
    case roleGranted(String, to: String, roles: [String])
    case roleAlreadyGranted(String, to: String, roles: [String])
    case roleRevoked(String, from: String, before: [String], after: [String])
    /// The user root must keep the role root while auth is enabled.
    case rootRoleNotRevoked
    case roleAdded(String)
    case roleDeleted(String)
    /// The role root must stay while auth is enabled.
    case rootRoleKept
    case permissionGranted(Permission, to: String)
    case permissionRevoked(key: [UInt8], rangeEnd: [UInt8], from: String)
    case loggedIn(String, token: String)
}

/// Follows the changes of users, roles and permissions. It is called on the thread that applies entries, in their
/// order, and must not block it.
package protocol AuthObserver: Sendable {
    func noted(_ event: AuthEvent)
    /// `state` is in effect from now on.
    func published(_ state: AuthState)
}
