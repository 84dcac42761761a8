import EtcdDataDirectory
import EtcdLineage

/// What a member says about its history.
package struct HistoryReport: Codable, Equatable, Sendable {
    /// The last entry that its store contains, and the revision after it.
    package var index: UInt64
    package var revision: Int64
    package var digest: HistoryDigest?
    /// The hash of its leases, users and roles after the entry that was asked about, if it still knows that.
    package var records: UInt64?
    /// The same for its voters. Other learners change no quorum, and are left to `doctor`.
    package var members: UInt64?
    package var lineage: Lineage
    /// See ``StoreStanding/confirmed(revision:)``.
    package var isConfirmed: Bool
    /// Who has answered; a copied directory may run at another member's address.
    package var member: UInt64 = 0
    /// The members with which it is in a dispute.
    package var opponents: Set<UInt64> = []
    /// The hash of its stored passwords.
    package var passwords: UInt64 = 0
    /// See ``Integrity/raisesAlarms``.
    package var raisesAlarms = false

    package init(
        index: UInt64, revision: Int64, digest: HistoryDigest? = nil, records: UInt64? = nil,
        lineage: Lineage = Lineage(origin: nil), isConfirmed: Bool = true
    ) {
        self.index = index
        self.revision = revision
        self.digest = digest
        self.records = records
        self.lineage = lineage
        self.isConfirmed = isConfirmed
    }

    /// How another member's history relates to this one.
    package enum Vote: Equatable {
        case same
        /// It began with other keys, or has applied other entries.
        case otherHistory(Lineage)
        /// The same entries cannot have made both revisions.
        case otherRevision(Int64, index: UInt64)
        case otherKeys(HistoryDigest)
        case otherRecords(UInt64)

        /// Whether etcd's own checks could miss this difference, since their hash covers only keys.
        var isBeyondKeys: Bool {
            switch self {
            case .otherHistory, .otherRecords: true
            case .same, .otherRevision, .otherKeys: false
            }
        }

        /// Whether the two members may have one history.
        func fits(_ second: Vote) -> Bool {
            if case .otherHistory(let one) = self, case .otherHistory(let other) = second {
                return !one.contradicts(other)
            }
            guard case .otherRevision(let revision, let index) = self,
                case .otherRevision(let secondRevision, let secondIndex) = second
            else { return self == second }
            return HistoryReport(index: index, revision: revision)
                .fits(HistoryReport(index: secondIndex, revision: secondRevision))
        }
    }

    /// Whether one store can have been at both places. An entry makes one revision at most.
    private func fits(_ other: HistoryReport) -> Bool {
        guard index <= other.index else { return other.fits(self) }
        return revision <= other.revision && UInt64(bitPattern: other.revision &- revision) <= other.index - index
    }

    var wellFormedLineage: Lineage? { lineage.isWellFormed ? lineage : nil }

    /// Nil if `other` shows nothing: it lags, or has compacted elsewhere.
    package func vote(of other: HistoryReport) -> Vote? {
        if let theirs = other.wellFormedLineage, lineage.contradicts(theirs) { return .otherHistory(theirs) }
        let theirs = other.digest.flatMap { $0.base == digest?.base ? $0 : nil }
        if let theirs, theirs != digest { return .otherKeys(theirs) }
        // A restored store has many revisions at its first index, and a member that joins it has none.
        let isJoining = revision == 1 && index < other.index || other.revision == 1 && other.index < index
        if !isJoining, !fits(other) { return .otherRevision(other.revision, index: other.index) }
        if let records, let theirs = other.records, theirs != records { return .otherRecords(theirs) }
        return theirs == nil || other.index < index ? nil : .same
    }
}
