import EtcdInvariants
import EtcdRaftMessages

/// A member of a new group.
public struct BootstrapMember: Sendable {
    public var id: UInt64
    /// The owner's opaque data about the member, carried by the change that adds it.
    public var context: [UInt8]

    /// A member `id`.
    public init(id: UInt64, context: [UInt8] = []) {
        self.id = id
        self.context = context
    }
}

extension RawNode {
    /// Starts a new group: the log begins with one committed configuration change for each of `members`, in term 1.
    ///
    /// Every member of the group starts with the same list. Storage must be empty.
    public func bootstrap(_ members: [BootstrapMember]) {
        invariant(!members.isEmpty, "must provide at least one peer to Bootstrap")
        invariant(replica.log.lastIndex == 0, "can't bootstrap a nonempty Storage")
        replica.becomeFollower(term: 1, leader: 0)
        let entries = members.enumerated().map { offset, member in
            let change = ConfigurationChange(type: .addNode, nodeID: member.id, context: member.context)
            return Entry(
                term: 1, index: UInt64(offset + 1), type: .configurationChange, data: change.encoded())
        }
        replica.log.append(entries[...])
        replica.log.commit(to: UInt64(entries.count))
        // The owner applies these entries later. Until then this member must know the voters to take part at all.
        for member in members {
            do throws(ConfigurationChangeError) {
                let change = ConfigurationChange(type: .addNode, nodeID: member.id)
                _ = try replica.apply(change.asV2)
            } catch {
                invariantFailure("adding voter \(member.id) one at a time always succeeds: \(error)")
            }
        }
    }
}
