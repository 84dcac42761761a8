/// Why a store could not do something. The text says what to do, and holds no credentials.
package struct ObjectStoreError: Error, Sendable, Equatable, CustomStringConvertible {
    package enum Kind: Sendable {
        /// The store is unreachable, slow, throttling or full: the same call may succeed later.
        case transient
        /// Somebody has to act: on credentials, permissions, the URL. The same call succeeds once they have.
        case permanent
        /// `ObjectStore.cancel` was called.
        case cancelled
    }

    package var kind: Kind
    package var description: String
    /// Whether the store itself has said that it cannot serve now, which shows that there is one.
    package var isOutage: Bool
    /// Whether the store was asked, and nothing that serves has responded: it is unreachable, hangs, or is down behind its gateway.
    /// A takeover goes on without such a store, so in doubt this is false.
    package var isSilence: Bool

    package init(_ kind: Kind, _ description: String, isOutage: Bool = false, isSilence: Bool = false) {
        (self.isOutage, self.isSilence) = (isOutage, isSilence)
        self.kind = kind
        self.description = description
    }

    package static let cancelled = ObjectStoreError(.cancelled, "cancelled", isSilence: true)
}
