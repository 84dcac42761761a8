/// The sender of a request: the user that its token or certificate names, and the auth revision at which that held.
///
/// A proposal carries both in its header, and every member checks them again when it applies it.
package struct Caller: Hashable, Sendable {
    package var user: String
    /// 0 for a caller that has not logged in.
    package var revision: UInt64
    /// Whether that was the newest revision when its call arrived. Never so in the log.
    package var wasCurrent = false

    /// The caller `user`, known at `revision`.
    package init(user: String, revision: UInt64) {
        self.user = user
        self.revision = revision
    }

    /// The caller of a call that has waited until `state`. Other users' and roles' changes must not fail it, only a new password.
    package func carried(to state: AuthState) -> Caller {
        guard wasCurrent, revision < state.revision, state.passwordRevision(of: user) <= revision else { return self }
        return Caller(user: user, revision: state.revision)
    }

    /// A caller that has not logged in.
    package static let nobody = Caller(user: "", revision: 0)
}
