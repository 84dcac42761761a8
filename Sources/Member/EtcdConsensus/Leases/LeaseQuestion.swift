/// What only the leader can do or know about a lease. Asking twice does no harm.
package struct LeaseQuestion: Equatable, Sendable {
    package enum Kind: Sendable {
        case renewal
        case timeToLive
        /// The time to live, and the keys.
        case keys
    }

    package var kind: Kind
    package var lease: Int64

    package init(_ kind: Kind, _ lease: Int64) {
        self.kind = kind
        self.lease = lease
    }
}

/// A leader's answer to a ``LeaseQuestion``.
package enum LeaseAnswer: Sendable {
    /// The lease has this many seconds again.
    case renewed(ttl: Int64)
    case report(LeaseReport)
    /// The lease does not exist, or has expired.
    case gone
    /// The member does not lead.
    case notPrimary
    /// The member could not confirm in time that it leads.
    case timedOut

    /// Whether the question need not be asked again.
    var isConclusive: Bool {
        switch self {
        case .renewed, .report, .gone: true
        case .notPrimary, .timedOut: false
        }
    }
}
