import EtcdStoreV2
import FoundationEssentials

/// The cluster as the v2 store has it. Members up to 3.5 are restored from there, so this server must be able to read
/// it, and must write it as they do, with the same number of changes.
extension Cluster {
    /// What is wrong with a store.
    package struct MalformedTree: Error, CustomStringConvertible {
        package var description: String
    }

    private static let membersPath = "/0/members"
    private static let removedPath = "/0/removed_members"
    private static let versionPath = "/0/version"

    /// Reads the cluster out of `tree`.
    package init(id: UInt64, in tree: KeyTree) throws(MalformedTree) {
        var members: [Member] = []
        for name in tree.names(in: Self.membersPath) {
            guard let memberID = UInt64(name, radix: 16) else {
                throw MalformedTree(
                    description: "the snapshot has a member with the id \"\(name)\", which is not a hexadecimal number")
            }
            let path = "\(Self.membersPath)/\(name)"
            guard let text = tree.value(at: "\(path)/raftAttributes"),
                let raft = try? JSONDecoder().decode(RaftAttributes.self, from: Data(text))
            else { throw MalformedTree(description: "the snapshot's member \(name) has no peer URLs") }
            let published = tree.value(at: "\(path)/attributes").flatMap { MemberJSON.attributes($0) }
            members.append(
                Member(
                    id: memberID, name: published?.name ?? "", peerURLs: raft.peerURLs,
                    clientURLs: published?.clientURLs ?? [], isLearner: raft.isLearner ?? false))
        }
        let removed = tree.names(in: Self.removedPath).compactMap { UInt64($0, radix: 16) }
        var version: ClusterVersion?
        if let text = tree.value(at: Self.versionPath) {
            let text = String(decoding: text, as: UTF8.self)
            version = ClusterVersion(text)
            guard version != nil else {
                throw MalformedTree(description: "the snapshot has an invalid cluster version \"\(text)\"")
            }
        }
        self.init(id: id, members: members, removed: Set(removed), version: version)
    }

    /// Records in `tree` what a change did to the list of members.
    package static func record(_ effect: Effect, in tree: KeyTree) {
        // The tree says the same as the list, in which the change was possible. If it does not, because another version
        // wrote it, the list is authoritative, so errors are ignored.
        switch effect {
        case .added(let member):
            _ = try? tree.create(raftAttributesPath(member.id), value: raftAttributes(member))
            // A member of a new cluster has its name from the start; in etcd a snapshot loses that name until the
            // member publishes it.
            if !member.name.isEmpty {
                let attributes = PublishedAttributes(name: member.name, clientURLs: member.clientURLs)
                tree.place(attributesPath(member.id), value: MemberJSON.encode(attributes))
            }
        case .updated(let member), .promoted(let member):
            _ = try? tree.update(raftAttributesPath(member.id), value: raftAttributes(member))
        case .removed(let id):
            let name = Identity.text(id)
            _ = try? tree.delete(Array("\(membersPath)/\(name)".utf8), recursive: true)
            _ = try? tree.create(Array("\(removedPath)/\(name)".utf8))
        }
    }

    /// Makes `tree` describe this cluster, whatever it said of members before.
    package func replaceRecords(in tree: KeyTree) {
        for path in [Self.membersPath, Self.removedPath] { _ = try? tree.delete(Array(path.utf8), recursive: true) }
        for id in removed.sorted() where members[id] == nil { Self.record(.removed(id), in: tree) }
        for member in sortedMembers { Self.record(.added(member), in: tree) }
        if let version { Self.record(version, in: tree) }
    }

    /// Records in `tree` what a member published.
    package static func record(_ attributes: PublishedAttributes, of id: UInt64, in tree: KeyTree) {
        _ = try? tree.set(attributesPath(id), value: MemberJSON.encode(attributes))
    }

    /// Records the cluster's version in `tree`.
    package static func record(_ version: ClusterVersion, in tree: KeyTree) {
        _ = try? tree.set(Array(versionPath.utf8), value: Array(version.description.utf8))
    }

    private static func attributesPath(_ id: UInt64) -> [UInt8] {
        Array("\(membersPath)/\(Identity.text(id))/attributes".utf8)
    }

    private static func raftAttributesPath(_ id: UInt64) -> [UInt8] {
        Array("\(membersPath)/\(Identity.text(id))/raftAttributes".utf8)
    }

    private static func raftAttributes(_ member: Member) -> [UInt8] {
        MemberJSON.encode(RaftAttributes(peerURLs: member.peerURLs, isLearner: member.isLearner ? true : nil))
    }
}
