import EtcdRaftMessages
import FoundationEssentials

/// The cluster's members according to the applied log, and the place to begin reading this module.
///
/// A pure state: the applier feeds it configuration changes and published attributes in log order, and stores what
/// ``Cluster/apply(_:)`` and ``Cluster/publish(_:for:)`` return. ``ReconfigurationCheck`` decides whether a change may
/// be proposed at all.
package struct Cluster: Equatable, Sendable {
    /// The cluster's id.
    package var id: UInt64
    /// The members by id.
    package private(set) var members: [UInt64: Member] = [:]
    /// The ids of removed members, which may never be used again.
    package private(set) var removed: Set<UInt64> = []
    /// The version that all members support; nil until the leader has decided it.
    package var version: ClusterVersion?
    /// The target of a downgrade; nil when none is in progress.
    package var downgradeTarget: ClusterVersion?

    /// A cluster of `members`.
    package init(
        id: UInt64, members: [Member] = [], removed: Set<UInt64> = [], version: ClusterVersion? = nil,
        downgradeTarget: ClusterVersion? = nil
    ) {
        self.id = id
        self.members = Dictionary(members.map { ($0.id, $0) }) { _, last in last }
        self.removed = removed
        self.version = version
        self.downgradeTarget = downgradeTarget
    }

    /// The members in ascending order of their ids.
    package var sortedMembers: [Member] { members.values.sorted { $0.id < $1.id } }

    /// What a change did to the list.
    package enum Effect: Equatable, Sendable {
        /// A member was added.
        case added(Member)
        /// A member's peer URLs changed.
        case updated(Member)
        /// A learner became a voter.
        case promoted(Member)
        /// A member was removed, permanently.
        case removed(UInt64)
    }

    /// The default number of learners that a cluster may have.
    package static let defaultMaximumLearners = 1

    /// Checks `change` against the members as they are; a change that fails here has no effect when it is applied.
    ///
    /// All members must reach the same result, so `maximumLearners` must be the same on all.
    package func validate(
        _ change: ConfigurationChange, maximumLearners: Int = defaultMaximumLearners
    ) throws(Refusal) {
        if removed.contains(change.nodeID) { throw .idRemoved }
        switch change.type {
        case .addNode, .addLearnerNode:
            let context = try ChangeContext(decoding: change.context)
            if context.promotes {
                guard let member = members[change.nodeID] else { throw .idNotFound }
                guard member.isLearner else { throw .memberNotLearner }
                return
            }
            if members[change.nodeID] != nil { throw .idExists }
            try refuseSharedURLs(context.member, except: nil)
            if change.type == .addLearnerNode && context.member.isLearner
                && members.values.count(where: \.isLearner) >= maximumLearners
            {
                throw .tooManyLearners
            }
        case .removeNode:
            if members[change.nodeID] == nil { throw .idNotFound }
        case .updateNode:
            if members[change.nodeID] == nil { throw .idNotFound }
            try refuseSharedURLs(try ChangeContext(decoding: change.context).member, except: change.nodeID)
        }
    }

    private func refuseSharedURLs(_ member: Member, except id: UInt64?) throws(Refusal) {
        let taken = Set(members.values.filter { $0.id != id }.flatMap(\.peerURLs))
        if member.peerURLs.contains(where: taken.contains) { throw .peerURLExists }
    }

    /// Refuses `peerURLs` if a member has one of their addresses in another spelling. This is checked only before a member
    /// is proposed: when the change is applied, every member must reach the result of etcd, which compares texts.
    package func refuseOtherSpellings(of peerURLs: [String]) throws(Refusal) {
        let others = members.values.flatMap(\.peerURLs).filter { !peerURLs.contains($0) }
        if URLComparison().overlap(others, peerURLs) { throw .peerURLExists }
    }

    /// Carries out `change`. Applying it again, as a restart does, changes nothing.
    package mutating func apply(_ change: ConfigurationChange) throws(Refusal) -> Effect {
        switch change.type {
        case .addNode, .addLearnerNode:
            let context = try ChangeContext(decoding: change.context)
            if context.promotes, var member = members[change.nodeID] {
                member.isLearner = false
                members[member.id] = member
                return .promoted(member)
            }
            var member = context.member
            member.id = change.nodeID
            member.isLearner = change.type == .addLearnerNode
            if let known = members[member.id] {
                // The change is applied again, and what the member has published since is newer.
                member.name = known.name
                member.clientURLs = known.clientURLs
            }
            members[member.id] = member
            return .added(member)
        case .removeNode:
            members[change.nodeID] = nil
            removed.insert(change.nodeID)
            return .removed(change.nodeID)
        case .updateNode:
            let context = try ChangeContext(decoding: change.context)
            guard var member = members[change.nodeID] else { throw .idNotFound }
            // The change also says whether the member is a learner, but that is only what its proposer believed.
            member.peerURLs = context.member.peerURLs
            members[member.id] = member
            return .updated(member)
        }
    }

    /// Records what a member published and returns the member; nil when the cluster does not know it.
    package mutating func publish(_ attributes: PublishedAttributes, for id: UInt64) -> Member? {
        guard var member = members[id] else { return nil }
        member.name = attributes.name ?? ""
        member.clientURLs = attributes.clientURLs ?? []
        members[id] = member
        return member
    }
}

/// What a configuration change carries in etcd: the member as JSON, and whether a learner is promoted.
struct ChangeContext {
    var member: Member
    var promotes: Bool

    private struct Promotion: Decodable {
        var isPromote: Bool?
    }

    init(decoding bytes: [UInt8]) throws(Cluster.Refusal) {
        let decoder = JSONDecoder()
        let data = Data(bytes)
        do {
            member = try decoder.decode(Member.self, from: data)
            promotes = try decoder.decode(Promotion.self, from: data).isPromote ?? false
        } catch {
            throw .malformed("the context of a configuration change is not a member: \(error)")
        }
    }
}

extension Cluster {
    /// What to do with a member whose files are damaged.
    package static let replacementAdvice =
        "remove this member from its cluster and add it again with an empty data directory, or restore a backup"
}
