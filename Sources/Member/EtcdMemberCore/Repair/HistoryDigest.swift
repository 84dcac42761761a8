import EtcdChecksum
import EtcdMVCC

/// The part of a store's history that members compare.
package struct HistorySpan: Codable, Equatable, Sendable {
    /// The changes after this revision count. Nil is for all that the store keeps, which takes reading the whole file.
    package var after: Int64?
    package var through: Int64

    package init(after: Int64?, through: Int64) {
        self.after = after
        self.through = through
    }
}

/// The hash of a ``HistorySpan`` as it is stored. Two of them can be compared if they have the same base.
package struct HistoryDigest: Codable, Hashable, Sendable {
    /// The revision after which every change counts.
    package var base: Int64
    package var hash: UInt32
}

extension HistoryDigest {
    /// Nil if `view` does not have all of `span`, if it is damaged, or if `goesOn` returns false.
    package init?(of span: HistorySpan, in view: StoreView, while goesOn: () -> Bool = { true }) {
        guard (1...view.currentRevision).contains(span.through) else { return nil }
        guard let after = span.after else {
            guard let whole = try? view.hashByRevision(span.through, while: goesOn) else { return nil }
            (base, hash) = (whole.compactRevision, whole.hash)
            return
        }
        guard after >= max(0, view.compactedRevision), after <= span.through else { return nil }
        // A stored key-value names its key and its revision.
        var crc: UInt32 = 0
        let end = try? view.changes(from: after + 1, through: span.through, byteLimit: .max) {
            crc = CRC32C.update(crc, $0.encoded)
        }
        guard end != nil else { return nil }
        (base, hash) = (after, crc)
    }
}

/// What a member says about its history.
package struct HistoryReport: Codable, Equatable, Sendable {
    /// The last entry that its store contains, and the revision after it.
    package var index: UInt64
    package var revision: Int64
    package var digest: HistoryDigest?

    package init(index: UInt64, revision: Int64, digest: HistoryDigest? = nil) {
        self.index = index
        self.revision = revision
        self.digest = digest
    }

    /// How another member's history relates to this one.
    package enum Testimony: Hashable {
        case same
        /// It has made fewer revisions of at least as many entries, or more of at most as many.
        case otherRevision(Int64, index: UInt64)
        case other(HistoryDigest)

        /// Whether the two members may have one history. An entry makes one revision at most.
        func fits(_ second: Testimony) -> Bool {
            guard case .otherRevision(let revision, let index) = self,
                case .otherRevision(let secondRevision, let secondIndex) = second
            else { return self == second }
            guard index <= secondIndex else { return second.fits(self) }
            return revision <= secondRevision && UInt64(bitPattern: secondRevision &- revision) <= secondIndex - index
        }
    }

    /// Nil if `other` shows nothing: it lags, or has compacted elsewhere.
    package func testimony(of other: HistoryReport) -> Testimony? {
        let theirs = other.digest.flatMap { $0.base == digest?.base ? $0 : nil }
        if let theirs, theirs != digest { return .other(theirs) }
        if other.index >= index && other.revision < revision || other.index <= index && other.revision > revision {
            return .otherRevision(other.revision, index: other.index)
        }
        return theirs == nil ? nil : .same
    }
}

/// What a member concludes about its own history. No member judges another.
package enum HistoryVerdict: String, CaseIterable, Sendable {
    /// So many voters have the same history that no majority can have another.
    case agreed
    /// A majority of the voters has the same history, and it is not this one.
    case outvoted
    case undecided

    /// - Parameter testimonies: those of the other voters, of which there are `others`.
    package init(_ testimonies: [HistoryReport.Testimony], others: Int, isVoter: Bool) {
        let needed = Self.witnesses(others: others, isVoter: isVoter)
        let against = testimonies.filter { $0 != .same }
        if testimonies.count - against.count >= needed.toAgree {
            self = .agreed
        } else if against.contains(where: { one in against.count(where: one.fits) >= needed.toOutvote }) {
            self = .outvoted
        } else {
            self = .undecided
        }
    }

    static func witnesses(others: Int, isVoter: Bool) -> (toAgree: Int, toOutvote: Int) {
        let quorum = (others + (isVoter ? 1 : 0)) / 2 + 1
        return (max(1, others - quorum + 1), quorum)
    }
}
