import EtcdMemberCore
import EtcdMembership
import EtcdRaftMessages

/// The members of the cluster as the log has them, as plainly as possible.
struct MembershipModel: Equatable {
    struct Member: Equatable {
        var peerURLs: [String]
        var isLearner: Bool
    }

    private(set) var members: [UInt64: Member] = [:]
    private(set) var removed: Set<UInt64> = []

    /// Makes a change, unless it makes no sense for the members as they are.
    mutating func apply(_ change: ConfigurationChange) {
        let id = change.nodeID
        guard !removed.contains(id) else { return }
        switch change.type {
        case .removeNode:
            if members.removeValue(forKey: id) != nil { removed.insert(id) }
        case .addNode where String(decoding: change.context, as: UTF8.self).contains(#""isPromote":true"#):
            members[id]?.isLearner = false
        case .addNode, .addLearnerNode:
            let isLearner = change.type == .addLearnerNode
            guard members[id] == nil, let urls = urls(in: change),
                !isLearner || !members.values.contains(where: \.isLearner)
            else { return }
            members[id] = Member(peerURLs: urls, isLearner: isLearner)
        case .updateNode:
            if members[id] != nil, let urls = urls(in: change) { members[id]?.peerURLs = urls }
        }
    }

    /// The addresses that a change gives its member, unless another has one of them.
    private func urls(in change: ConfigurationChange) -> [String]? {
        guard let urls = MemberJSON.member(change.context)?.peerURLs else { return nil }
        let taken = members.filter { $0.key != change.nodeID }.flatMap(\.value.peerURLs)
        return urls.contains(where: taken.contains) ? nil : urls
    }

    /// Whether a member has these members: in its list, in Raft and in its database.
    func agrees(with core: MemberCore) -> Bool {
        let cluster = core.applier.cluster
        let listed = cluster.members.mapValues { Member(peerURLs: $0.peerURLs, isLearner: $0.isLearner) }
        let voters = members.filter { !$0.value.isLearner }.keys.sorted()
        let learners = members.filter(\.value.isLearner).keys.sorted()
        // The database may be ahead of the list, which a start or a leader's snapshot takes from further back.
        let isAhead = core.applier.backend.consistentIndex > core.appliedIndex
        return listed == members && cluster.removed == removed && core.confState.voters.sorted() == voters
            && core.confState.learners.sorted() == learners
            && (isAhead || core.applier.storedMembers.sorted { $0.id < $1.id } == cluster.sortedMembers
                // Reading them may have met damage, which ends the member.
                || core.isDamaged)
    }
}
