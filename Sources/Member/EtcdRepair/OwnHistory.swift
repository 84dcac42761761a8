import EtcdChecksum
import EtcdDataDirectory
import EtcdInvariants
import EtcdLineage
import EtcdRaftMessages

/// What a running member knows about its own history. It follows every entry that is applied, and every snapshot of a leader.
package struct OwnHistory {
    /// The changes of leases, users and roles that are remembered at least. Others ask half a second later, and a member takes some
    /// 50,000 grants a second.
    private static let rememberedChanges = 32_768
    /// Each change of the members waits for the one before.
    private static let rememberedMembers = 256
    /// Raft installs one snapshot at a time, and a few may arrive meanwhile.
    private static let rememberedLabels = 4

    /// What belongs into `member/history`.
    package var record: HistoryRecord
    /// Counts the leaders' snapshots that have replaced the store.
    package private(set) var generation = 0
    /// The hash of leases, users and roles from each index on, in order.
    private var records: [(index: UInt64, digest: UInt64)]
    /// The same for the voters, from where the member has caught up. A replay may have guessed the lists before that.
    private var members: [(index: UInt64, digest: UInt64)] = []
    private var hasCaughtUp = false
    private var labels: [Lineage] = []
    /// Who counts the only voter as a member of another cluster with its ID, if that was heard since the last change of the dispute.
    package var claimant: UInt64?

    /// - Parameter records: the hash of leases, users and roles in the store, which has the entries up to `index`.
    package init(_ record: HistoryRecord, records: UInt64, at index: UInt64) {
        self.record = record
        self.records = [(index, records)]
    }

    package mutating func applied(_ entry: Entry, records digest: UInt64) {
        record.lineage.note(entry)
        guard let last = records.last, last.digest != digest, entry.index > last.index else { return }
        if records.count == 2 * Self.rememberedChanges { records.removeFirst(Self.rememberedChanges) }
        records.append((entry.index, digest))
    }

    /// The hash of leases, users and roles after the entry at `index`, which is applied. Nil if that is forgotten.
    package func records(at index: UInt64) -> UInt64? { records.last { $0.index <= index }?.digest }

    /// Raft has these members from the entry at `index` on.
    package mutating func note(_ state: ConfState, at index: UInt64, catchesUp: Bool = false) {
        hasCaughtUp = hasCaughtUp || catchesUp
        guard hasCaughtUp else { return }
        let digest = CRC32C.update(0, Array("\(state.voters.sorted())".utf8))
        members = members.suffix(Self.rememberedMembers - 1) + [(index, UInt64(digest))]
    }

    /// The hash of the voters after the entry at `index`, which is applied. Nil if that is not known.
    package func members(at index: UInt64) -> UInt64? { members.last { $0.index <= index }?.digest }

    package mutating func note(_ event: StoreStanding.Event) {
        record.note(event)
        if case .opposition = event { claimant = nil }
    }

    /// Why the snapshot in `message` must not replace this store; nil if it may.
    ///
    /// Only evidence refuses one. Members of etcd have none to give, and a follower that needs a snapshot has no other way on.
    package mutating func refusal(of message: Message) -> String? {
        if record.opponents.contains(message.from) { return "its store was seen to differ from this one" }
        guard let label = SnapshotLabel(message) else { return nil }
        let relation = label.lineage.relation(to: record.lineage)
        if relation == .otherLog || relation == .otherOrigin { return relation.description }
        labels = labels.suffix(Self.rememberedLabels - 1) + [label.lineage]
        return nil
    }

    /// What the store that has come with `message` must be shown to have.
    package func demand(on message: Message) -> SnapshotIntake.Demand {
        if record.standing.writer == .unknown { return .putsAndKeys }
        guard let label = SnapshotLabel(message) else { return .puts(since: 0) }
        let (own, theirs) = (record.lineage, label.lineage)
        if theirs.relation(to: own) == .continues {
            // Within one history, both have been compared with a majority up to there.
            return .puts(since: label.isConfirmed ? record.standing.confirmedRevision ?? 0 : 0)
        }
        // A made-up origin contradicts none, so only the keys can show that two origins are one history. A store that is not
        // confirmed, such as one from etcd, has had no occasion to take the cluster's origin.
        let haveTwoOrigins = own.origin != nil && theirs.origin != nil && own.origin != theirs.origin
        return haveTwoOrigins && record.isConfirmed ? .putsAndKeys : .puts(since: 0)
    }

    /// A leader's snapshot at `index` has replaced the store, with a database that has the entries up to `applied`.
    package mutating func installed(at index: UInt64, records digest: UInt64, applied: UInt64) {
        invariant(applied >= index, "a leader's database is behind its snapshot")
        let lostEntries = record.lostEntries
        record = HistoryRecord(labels.last { $0.through == index } ?? record.lineage.at(index))
        record.lostEntries = lostEntries
        records = [(applied, digest)]
        members = []
        generation += 1
    }
}
