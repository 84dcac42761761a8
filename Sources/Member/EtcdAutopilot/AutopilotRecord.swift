import EtcdDataDirectory
import EtcdLineage

/// What an autopilot knows, for its next run or another member's.
///
/// It has ages and no dates. The time that it spends on a disk or in the network counts as none, so each age stays a lower bound
/// whatever a wall clock says.
package struct AutopilotRecord: Codable, Equatable, Sendable {
    /// The store had reached `revision` at least so long ago.
    package struct Age: Codable, Equatable, Sendable {
        package var revision: Int64
        package var milliseconds: Int64
    }

    struct Retention: Codable, Equatable {
        var member: UInt64
        var milliseconds: Int64
    }

    /// The last entry of the history that the ages are about. A store that was restored or emptied reaches the same revisions again,
    /// but not this entry.
    struct Anchor: Codable, Equatable {
        var term: UInt64
        /// The term's, from the lineage.
        var fingerprint: UInt32
        var index: UInt64

        func isPart(of lineage: Lineage) -> Bool {
            lineage.terms.contains { $0.number == term && $0.fingerprint == fingerprint && $0.last >= index }
        }
    }

    /// More than any cluster has.
    static let maximumMembers = 128

    var anchor: Anchor?
    /// The oldest first.
    package var ages: [Age] = []
    var retentions: [Retention] = []

    /// What comes from a file or another member is not used otherwise.
    var isWellFormed: Bool {
        ages.count <= RevisionTimeline.capacity && retentions.count <= Self.maximumMembers
            && ages.allSatisfy { $0.revision >= 0 && (0...RevisionTimeline.maximumAge).contains($0.milliseconds) }
            && retentions.allSatisfy { $0.milliseconds >= 0 }
    }
}

extension AutopilotRecord.Anchor {
    init?(endOf lineage: Lineage) {
        guard let last = lineage.terms.last else { return nil }
        self.init(term: last.number, fingerprint: last.fingerprint, index: last.last)
    }
}
