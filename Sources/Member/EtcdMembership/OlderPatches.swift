import EtcdRaftMessages

/// How members that run older patch releases understand changes that all members apply.
///
/// etcd 3.4, 3.5 before 3.5.31 and 3.6 before 3.6.12 take from an update whether its member is a learner. etcd's
/// updates never say that it is, so an updated learner is listed as a voter there. Its later promotion is then refused,
/// while all other members carry it out, and the two groups would count different voters.
package struct OlderPatches: Equatable, Sendable {
    /// How they see a member.
    private struct View: Equatable {
        var isListedAsLearner: Bool
        var isVoter: Bool

        /// The same view as that of all others.
        init(_ member: Member) {
            isListedAsLearner = member.isLearner
            isVoter = !member.isLearner
        }
    }

    /// The members that they see differently from the rest.
    private var views: [UInt64: View] = [:]

    package init() {}

    /// The members that they see differently from the rest, in ascending order.
    package var misread: [UInt64] { views.keys.sorted() }

    /// Records `change`, which all members have seen. Those with newer patches have refused it if `isRefused`.
    /// `cluster` has the members after the change.
    package mutating func note(_ change: ConfigurationChange, isRefused: Bool, in cluster: Cluster) {
        guard let member = cluster.members[change.nodeID] else {
            views[change.nodeID] = nil
            return
        }
        guard let context = try? ChangeContext(decoding: change.context) else { return }
        // For the other members an update does not change whether the member is a learner. A promotion finds a view
        // here only when there was a difference before.
        var view = views[member.id] ?? View(member)
        switch change.type {
        case .updateNode where !isRefused: view.isListedAsLearner = context.member.isLearner
        case .addNode where context.promotes && views[member.id]?.isListedAsLearner == true:
            view.isListedAsLearner = false
            view.isVoter = true
        default: break
        }
        views[member.id] = view == View(member) ? nil : view
    }

    /// The next change that makes them see the member `id` as the rest does. For the rest it changes nothing.
    package func correction(of id: UInt64, in cluster: Cluster) -> (type: ConfigurationChangeType, context: [UInt8])? {
        guard let view = views[id], let member = cluster.members[id] else { return nil }
        if view.isListedAsLearner && !member.isLearner { return (.addNode, MemberJSON.promotion(of: id)) }
        return (.updateNode, MemberJSON.encode(Member(id: id, peerURLs: member.peerURLs, isLearner: true)))
    }
}
