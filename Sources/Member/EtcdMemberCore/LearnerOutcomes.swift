import EtcdMembership
import EtcdRaftMessages

/// What a member knows of how its cluster judged the additions of learners.
///
/// The log does not say that: each member judges when it applies the entry, by its own `--max-learners`, and older patches of etcd do
/// not count a learner that was updated. A member that judged otherwise would count other voters after the promotion. So the flag
/// decides only where nothing shows the cluster's outcome, and members compare the result.
struct LearnerOutcomes {
    /// Far more than an operator's attempts between an addition and its promotion.
    private static let remembered = 256

    /// The members that the cluster listed when this one joined it.
    var listed: Set<UInt64> = []
    /// The log's changes of members, from before the next one that is applied.
    private(set) var comingChanges: [Entry] = []
    /// The last learners that were over this member's limit.
    private var refused: [Member] = []

    /// `entries` are all changes in the log from the first of them on.
    mutating func note(coming entries: [Entry], applied: UInt64) {
        let first = entries.first?.index ?? .max
        comingChanges = comingChanges.filter { $0.index > applied && $0.index < first } + entries
    }

    mutating func noteRefusal(of change: ConfigurationChange) {
        guard var member = MemberJSON.member(change.context) else { return }
        member.id = change.nodeID
        refused = refused.suffix(Self.remembered - 1) + [member]
    }

    /// `change`, or the addition of a voter if it promotes a learner that only this member has refused. No client learns the ID of
    /// one that its cluster has refused.
    func meaning(of change: ConfigurationChange, in cluster: Cluster) -> ConfigurationChange {
        guard change.type == .addNode, cluster.members[change.nodeID] == nil, !change.addsMember,
            var voter = refused.last(where: { $0.id == change.nodeID })
        else { return change }
        voter.isLearner = false
        return ConfigurationChange(id: change.id, type: .addNode, nodeID: voter.id, context: MemberJSON.encode(voter))
    }
}

extension MemberCore {
    /// The limit of learners under which `change` ends as it did in the cluster.
    func maximumLearners(for change: ConfigurationChange, _ entry: Entry) -> Int {
        guard change.type == .addLearnerNode else { return settings.maximumLearners }
        let stored = applier.storedMemberIDs
        // The list of another cluster tells nothing.
        let isOwnList = stored.contains(settings.memberID)
        let isListed = learners.listed.contains(change.nodeID) || isOwnList && stored.contains(change.nodeID)
        if isListed, !mayBeAddedLater(change.nodeID, after: entry.index) { return .max }
        // A list that was made after the entry lacks the learner, so today's flag must not let it in.
        let hasLaterList = isOwnList ? !applier.isNew(entry) : !learners.listed.isEmpty
        return min(settings.maximumLearners, hasLaterList ? Cluster.defaultMaximumLearners : .max)
    }

    /// etcd gives additions of one URL in one second the same ID, so a listed member may come from a later one. A learner cannot come
    /// from the addition of a voter.
    private func mayBeAddedLater(_ id: UInt64, after index: UInt64) -> Bool {
        let stored = applier.storedMembers.first { $0.id == id }
        guard stored != nil || learners.listed.contains(id) else { return false }
        return learners.comingChanges.contains { entry in
            guard entry.index > index, let change = try? ConfigurationChange(decoding: entry.data)
            else { return false }
            return change.nodeID == id && change.addsMember && !(stored?.isLearner == true && change.type == .addNode)
        }
    }
}

extension ConfigurationChange {
    /// A promotion has the type of an addition, and no URLs.
    fileprivate var addsMember: Bool {
        [.addNode, .addLearnerNode].contains(type) && MemberJSON.member(context)?.peerURLs.isEmpty == false
    }
}
