import Crypto
import EtcdAPI
import EtcdAuth
import EtcdGoText
import Logging

/// Writes log lines for logins and for changes of users, roles and permissions, in etcd's words. It also passes each
/// new state on, so that watches check their permissions again.
final class AuthLog: AuthObserver {
    private let logger: Logger
    private let changed: @Sendable (AuthState) -> Void

    /// - Parameter changed: called with each state that takes effect, in order.
    init(_ logger: Logger, changed: @escaping @Sendable (AuthState) -> Void = { _ in }) {
        self.logger = logger
        self.changed = changed
    }

    func published(_ state: AuthState) { changed(state) }

    func noted(_ event: AuthEvent) {
        if case .loggedIn(let user, let token) = event {
            // Logins are frequent and seldom of interest.
            logger.debug(
                "authenticated a user",
                metadata: ["user-name": .string(user), "token-fingerprint": .string(Self.fingerprint(token))])
            return
        }
        guard let line = Self.line(event) else { return }
        logger.log(level: line.level, "\(line.text)", metadata: line.fields)
    }

    // MARK: Logins

    /// Logs a refused login. `hasPassword` says whether the password was the reason, and not the user's name.
    func refusedLogin(_ user: String, _ error: EtcdError, hasPassword: Bool) {
        if error == .authNotEnabled { return }
        if hasPassword { logger.info("invalid password", metadata: ["user-name": .string(user)]) }
        // Clients get the same text, but beginning with `etcdserver`.
        let reason = error == .authFailed ? "auth: authentication failed, invalid user ID or password" : error.message
        logger.warning(
            "invalid authentication was requested", metadata: ["user": .string(user), "error": .string(reason)])
    }

    /// Logs a call with an invalid token.
    func refusedToken(_ token: String) {
        logger.warning("invalid auth token", metadata: ["token-fingerprint": .string(Self.fingerprint(token))])
    }

    /// What a log may show of a token: its readers must not be able to use the token.
    static func fingerprint(_ token: String) -> String {
        Digits.hexadecimal(SHA256.hash(data: Array(token.utf8)).prefix(6))
    }

    // MARK: The lines

    private struct Line {
        var level: Logger.Level
        var text: String
        var fields: Logger.Metadata
    }

    /// The line of a change; nil for a login.
    private static func line(_ event: AuthEvent) -> Line? {
        func info(_ text: String, _ fields: Logger.Metadata = [:]) -> Line {
            Line(level: .info, text: text, fields: fields)
        }
        func list(_ names: [String]) -> Logger.MetadataValue { .array(names.map { .string($0) }) }
        func text(_ bytes: [UInt8]) -> Logger.MetadataValue { .string(String(decoding: bytes, as: UTF8.self)) }
        switch event {
        case .enabled: return info("enabled authentication")
        case .alreadyEnabled: return info("authentication is already enabled; ignored auth enable request")
        case .disabled: return info("disabled authentication")
        case .userAdded(let user): return info("added a user", ["user-name": .string(user)])
        case .userDeleted(let user, let roles):
            return info("deleted a user", ["user-name": .string(user), "user-roles": list(roles)])
        case .rootUserKept:
            return Line(level: .error, text: "cannot delete 'root' user", fields: ["user-name": "root"])
        case .passwordChanged(let user, let roles):
            return info("changed a password of a user", ["user-name": .string(user), "user-roles": list(roles)])
        case .roleGranted(let role, let user, let roles):
            return info(
                "granted a role to a user",
                ["user-name": .string(user), "user-roles": list(roles), "added-role-name": .string(role)])
        case .roleAlreadyGranted(let role, let user, let roles):
            return Line(
                level: .warning, text: "ignored grant role request to a user",
                fields: ["user-name": .string(user), "user-roles": list(roles), "duplicate-role-name": .string(role)])
        case .roleRevoked(let role, let user, let before, let after):
            return info(
                "revoked a role from a user",
                [
                    "user-name": .string(user), "old-user-roles": list(before), "new-user-roles": list(after),
                    "revoked-role-name": .string(role),
                ])
        case .rootRoleNotRevoked:
            return Line(
                level: .error, text: "'root' user cannot revoke 'root' role",
                fields: ["user-name": "root", "role-name": "root"])
        case .roleAdded(let role): return info("created a role", ["role-name": .string(role)])
        case .roleDeleted(let role): return info("deleted a role", ["role-name": .string(role)])
        case .rootRoleKept:
            return Line(level: .error, text: "cannot delete 'root' role", fields: ["role-name": "root"])
        case .permissionGranted(let permission, let role):
            // etcd, too, gives the role's field this name.
            return info(
                "granted/updated a permission to a user",
                [
                    "user-name": .string(role), "permission-name": .string(permission.kind.name),
                    "key": text(permission.key), "range-end": text(permission.rangeEnd),
                ])
        case .permissionRevoked(let key, let end, let role):
            return info(
                "revoked a permission on range",
                ["role-name": .string(role), "key": text(key), "range-end": text(end)])
        case .loggedIn: return nil
        }
    }
}
