/// The sender of a request: the user that its token or certificate names, and the auth revision at which that held.
///
/// A proposal carries both in its header, and every member checks them again when it applies it.
package struct Caller: Hashable, Sendable {
    package var user: String
    /// 0 for a caller that has not logged in.
    package var revision: UInt64

    /// The caller `user`, known at `revision`.
    package init(user: String, revision: UInt64) {
        self.user = user
        self.revision = revision
    }

    /// A caller that has not logged in.
    package static let nobody = Caller(user: "", revision: 0)
}
