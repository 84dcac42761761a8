import EtcdDataDirectory
import EtcdLineage

/// What a member's autopilot must not lose in a restart or a failover: how old the revisions are, and each member's retention.
///
/// It is saved, and exchanged between the leader and the others, as an ``AutopilotRecord``.
struct Knowledge {
    private enum State {
        /// The member has not caught up yet, so the last run's record may still wait, and must not be overwritten.
        case restoring
        case current(savedAt: Int64, retentions: [UInt64: Int64])
    }

    /// More records than a leader gets at once from its followers.
    private static let maximumWaiting = 16
    /// The record is saved this often within the retention. A crash of all members loses at most one such interval of age.
    private static let savesPerRetention: Int64 = 16

    private var state = State.restoring
    private(set) var timeline = RevisionTimeline()
    /// By the members' ids. A retention still holds while its member is down.
    var retentions: [UInt64: Int64] = [:]
    /// Records about entries that this member has yet to apply. Only then can it tell whether they are about its own history.
    private var waiting: [(record: AutopilotRecord, receivedAt: Int64)] = []

    var isRestoring: Bool { if case .restoring = state { true } else { false } }

    /// The longest of any member.
    var retention: Int64 { retentions.values.max() ?? 0 }

    /// Only the leader hears the members themselves, so only its word replaces a known retention.
    mutating func learn(_ record: AutopilotRecord, isFromLeader: Bool = false, now: Int64) {
        guard record.isWellFormed else { return }
        for told in record.retentions where isFromLeader || retentions[told.member] == nil {
            guard retentions.count < AutopilotRecord.maximumMembers || retentions[told.member] != nil else { continue }
            retentions[told.member] = told.milliseconds
        }
        // The first stays, since it may be the last run's.
        if waiting.count == Self.maximumWaiting { waiting.remove(at: 1) }
        waiting.append((record, now))
    }

    /// Returns a record if one is due to be saved.
    mutating func follow(_ facts: MemberAutopilot.Facts, _ pace: AutopilotPace) -> AutopilotRecord? {
        let (cluster, now) = (facts.cluster, facts.now)
        timeline.note(revision: cluster.revision, now: now)
        for (record, receivedAt) in exchange(&waiting, with: []) {
            guard let anchor = record.anchor else { continue }
            if anchor.index > cluster.appliedIndex {
                waiting.append((record, receivedAt))
            } else if anchor.isPart(of: facts.lineage), record.ages.allSatisfy({ $0.revision <= cluster.revision }) {
                timeline.merge(record.ages, receivedAt: receivedAt, now: now)
            }
        }
        // While the log is replayed, the list of members is an old one.
        let knowsMembers = facts.isCurrent && cluster.appliedIndex >= cluster.committedIndex
        retentions = retentions.filter { id, _ in
            knowsMembers ? cluster.members.contains { $0.id == id } : !cluster.removed.contains(id)
        }
        let interval = retention == 0 ? pace.idle : min(max(retention / Self.savesPerRetention, pace.poll), pace.idle)
        switch state {
        case .restoring:
            let isReplaying = waiting.first?.record.anchor.map { $0.index <= cluster.committedIndex } ?? false
            guard facts.isCurrent, !isReplaying else { return nil }
        case .current(let savedAt, let saved):
            guard now >= savedAt + interval || retentions != saved else { return nil }
        }
        state = .current(savedAt: now, retentions: retentions)
        return record(facts.lineage, now: now)
    }

    func record(_ lineage: Lineage, now: Int64) -> AutopilotRecord {
        AutopilotRecord(
            anchor: AutopilotRecord.Anchor(endOf: lineage), ages: timeline.ages(now: now),
            retentions: retentions.sorted { $0.key < $1.key }.map { .init(member: $0.key, milliseconds: $0.value) })
    }
}
