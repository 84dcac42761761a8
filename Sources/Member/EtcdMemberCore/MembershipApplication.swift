import EtcdConsensus
import EtcdDataDirectory
import EtcdMembership
import EtcdRaft
import EtcdRaftMessages

/// Applies the entries that change the members. Raft makes each change when it hears of it, together with the applied index.
extension MemberCore {
    func applyConfigurationChange(_ entry: Entry) {
        let change = (try? ConfigurationChange(decoding: entry.data)) ?? ConfigurationChange()
        let before = applier.cluster.members[change.nodeID]
        let meant = learners.meaning(of: change, in: applier.cluster)
        let refusal = carryOut(meant, entry)
        if refusal == .tooManyLearners { learners.noteRefusal(of: change) }
        history.note(confState, at: entry.index)
        requests.append(
            .membersChanged(
                AppliedChange(
                    index: entry.index, logged: change, result: refusal.map { .failure($0) } ?? .success(meant),
                    before: before, cluster: applier.cluster)))
    }

    /// Makes the change in the configuration and in the list of members, or in neither.
    private func carryOut(_ change: ConfigurationChange, _ entry: Entry) -> Cluster.Refusal? {
        do throws(Cluster.Refusal) {
            guard entry.index > applier.membersKnownUpTo else { throw .malformed("the change is applied already") }
            try applier.cluster.validate(change, maximumLearners: maximumLearners(for: change, entry))
            let next = try configuration(after: change)
            output.membership.append(try applier.applyConfigurationChange(change, entry: entry).get())
            confState = next
            return nil
        } catch {
            skipConfigurationChange(entry)
            return error
        }
    }

    private func configuration(after change: ConfigurationChange) throws(Cluster.Refusal) -> ConfState {
        do throws(ConfigurationChangeError) {
            return try confState.applying(change.asV2)
        } catch {
            // Without the strict check, a client may ask to remove the last voter.
            throw .malformed("\(error)")
        }
    }

    /// Lets `entry` have no effect. That is also the fate of a change of several members at once (`ConfChangeV2`). No etcd proposes
    /// one, and etcd's members crash when they apply one, because it cannot contain the URLs of new members.
    func skipConfigurationChange(_ entry: Entry) {
        if confState.voters.isEmpty {
            output.refusal = StartError("its log changes members of a cluster that has none")
        }
        applier.noteApplied(entry)
    }
}
