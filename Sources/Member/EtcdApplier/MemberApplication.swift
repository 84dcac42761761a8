import EtcdAPI
import EtcdBackend
import EtcdMembership
import EtcdRaftMessages
import EtcdWireFormat
import SwiftProtobuf

/// Applies Raft's configuration changes to the list of members.
extension Applier {
    /// Carries out a configuration change. The entry counts as applied even when the change is refused.
    package func applyConfigurationChange(
        _ change: ConfigurationChange, entry: Entry
    ) -> Result<Cluster.Effect, Cluster.Refusal> {
        defer { noteApplied(entry) }
        do throws(Cluster.Refusal) {
            let effect = try cluster.apply(change)
            Cluster.record(effect, in: keyTree)
            if case .added = effect { leaveUnreadableBehind(entry) }
            // A restart replays old entries, while the backend may hold newer data about the same members.
            guard isNew(entry) else { return .success(effect) }
            switch effect {
            case .added(let member), .updated(let member), .promoted(let member): save(member)
            case .removed(let id):
                let key = Array(Identity.text(id).utf8)
                backend.delete(.members, key)
                backend.put(.membersRemoved, key, Array("removed".utf8))
            }
            return .success(effect)
        } catch {
            return .failure(error)
        }
    }

    /// The members that the backend lists, and those that it knows as removed.
    package var storedMemberIDs: Set<UInt64> {
        let records = [BackendBucket.members, .membersRemoved].flatMap { (try? backend.all($0)) ?? [] }
        return Set(records.compactMap { UInt64(String(decoding: $0.key, as: UTF8.self), radix: 16) })
    }

    /// The members that the backend lists. After a start they are known before the log is replayed, which ``cluster``
    /// needs.
    package var storedMembers: [Member] {
        let records = (try? backend.all(.members)) ?? []
        return records.compactMap { MemberJSON.member($0.value) }
    }

    /// Makes the backend list the cluster's members, and no others: etcd goes by that list from 3.6 on. A restore by 3.4 leaves
    /// the former cluster's members in it, and early patches of 3.5 did not store promotions. Only for a new entry, when
    /// ``cluster`` is as far as the backend.
    func correctStoredMembers() {
        guard !cluster.members.isEmpty else { return }
        guard let records = try? backend.all(.members), let removed = try? backend.all(.membersRemoved) else {
            return stop("the stored members cannot be read: \(backend.damage.first ?? "")")
        }
        var unlisted = Dictionary(
            uniqueKeysWithValues: cluster.sortedMembers.map { (Array(Identity.text($0.id).utf8), $0) })
        for (key, _) in removed where unlisted[key] != nil {
            backend.delete(.membersRemoved, key)
        }
        for (key, value) in records {
            guard let member = unlisted.removeValue(forKey: key) else {
                backend.delete(.members, key)
                continue
            }
            if MemberJSON.member(value)?.isLearner != member.isLearner { save(member) }
        }
        for member in unlisted.values { save(member) }
    }

    func save(_ member: Member) {
        backend.put(.members, Array(Identity.text(member.id).utf8), MemberJSON.encode(member))
    }

    func message<Message: SwiftProtobuf.Message>(_ bytes: UnsafeRawBufferPointer) throws(EtcdError) -> Message {
        do {
            return try Message(serializedBytes: [UInt8](bytes))
        } catch {
            throw undecodable(error)
        }
    }

    func encode(_ message: some SwiftProtobuf.Message) throws(EtcdError) -> [UInt8] {
        do {
            return try message.serializedBytes()
        } catch {
            throw EtcdError(.internal, "etcdserver: cannot encode the response: \(error)")
        }
    }
}

extension Etcdserverpb_ResponseHeader {
    /// `header` as a generated message.
    package init(_ header: ResponseHeader) {
        self.init()
        clusterID = header.clusterID
        memberID = header.memberID
        revision = header.revision
        raftTerm = header.raftTerm
    }
}
