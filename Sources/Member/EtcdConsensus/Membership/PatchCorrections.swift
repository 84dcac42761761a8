import EtcdMembership
import EtcdRaftMessages

/// When to correct what members of older patches have misread; see ``OlderPatches``.
struct PatchCorrections {
    fileprivate var patches = OlderPatches()
    /// When the next correction is due.
    fileprivate var due = Int64.max
    /// The ids of the last updates that this member proposed as corrections, by the member that they correct.
    fileprivate var updates: [UInt64: UInt64] = [:]
}

extension Consensus {
    /// Notes how members of older patches understand a change that was made or refused here.
    func noteOlderPatches(_ outcome: AppliedChange, isRefused: Bool, now: Int64) {
        let (change, before) = (outcome.logged, outcome.before)
        corrections.patches.note(change, isRefused: isRefused, in: outcome.cluster)
        if corrections.patches.misread.isEmpty {
            corrections.due = .max
        } else {
            // One correction is enough. The leader makes it at once, and the others only if it does not, as when it
            // runs etcd.
            corrections.due = isLeader ? now : now + settings.electionMilliseconds
        }
        // A correction on its way to another leader may be applied after a newer change of the same member, and undo
        // that. The newer URLs are then proposed again.
        guard corrections.updates[change.nodeID] == change.id else { return }
        corrections.updates[change.nodeID] = nil
        guard !isRefused, let before, before.peerURLs != outcome.cluster.members[before.id]?.peerURLs else { return }
        _ = updateMember(before.id, peerURLs: before.peerURLs, now: now)
    }

    /// Corrects members of older patches, so that they count the same voters as all others.
    func correctOlderPatches(now: Int64) {
        guard now >= corrections.due else { return }
        // A correction names URLs, so it must not queue behind a change of them. The leader can see to that.
        guard !isLeader || (raft.takesConfigurationChange && membershipChanges.isEmpty) else { return }
        // The correction may be lost on its way, so it is due again later.
        corrections.due = now + settings.requestTimeout
        // No correction is needed when every patch of the cluster's version knows that an update changes only URLs.
        guard (applied.cluster.version ?? .minimum) < .updatesOfURLsAlone else { return }
        for member in corrections.patches.misread {
            guard let next = corrections.patches.correction(of: member, in: applied.cluster) else { continue }
            let id = propose(next.type, member, next.context, now: now)
            if next.type == .updateNode { corrections.updates[member] = id }
            if isLeader { return }
        }
    }
}
