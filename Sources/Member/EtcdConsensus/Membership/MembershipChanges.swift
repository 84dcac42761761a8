import EtcdAPI
import EtcdInvariants
import EtcdMembership
import EtcdRaft
import EtcdRaftMessages

/// The result of a membership change.
package struct MembershipChangeResult: Sendable {
    /// The id that the change was proposed under.
    package var id: UInt64
    /// The members after it, in ascending order of their ids.
    package var members: Result<[Member], MembershipChangeError>
}

/// Why a membership change was not made.
package enum MembershipChangeError: Error, Equatable, Sendable {
    /// The change does not fit the current members, or is not safe now.
    case refused(Cluster.Refusal)
    /// Only the leader can decide this, so the leader must be asked.
    case notLeader
    /// It was not applied in time, though it may be later.
    case timedOut(EtcdError)

    /// The error that the client gets.
    package var clientError: EtcdError {
        switch self {
        case .notLeader: .notLeader
        case .timedOut(let error): error
        case .refused(let refusal):
            switch refusal {
            case .idRemoved, .idNotFound: .memberNotFound
            case .idExists: .memberExists
            case .peerURLExists: .peerURLExists
            case .memberNotLearner: .memberNotLearner
            case .tooManyLearners: .tooManyLearners
            case .notEnoughStarted: .memberNotEnoughStarted
            case .unhealthy: .unhealthy
            case .learnerNotReady: .learnerNotReady
            case .malformed(let what): EtcdError(.unknown, what)
            }
        }
    }
}

// MARK: - Proposing

extension Consensus {
    /// Proposes a new member that its peers will reach at `peerURLs`, which are in ascending order. Its id is derived
    /// from them and from the time `unixSeconds`, so that a member which is added again after its removal gets a new
    /// id.
    /// - Returns: The id of the change; ``Output/changes`` has the result under this id.
    package func addMember(
        peerURLs: [String], isLearner: Bool, unixSeconds: Int64, now: Int64
    ) throws(MembershipChangeError) -> UInt64 {
        do { try applied.cluster.refuseOtherSpellings(of: peerURLs) } catch { throw .refused(error) }
        // A joiner tells by its ID whether a learner was refused (``LearnerOutcomes``), so no later attempt may have the same.
        let id = Identity.member(peerURLs: peerURLs, token: isLearner ? "\(nextRequestID())" : "", addedAt: unixSeconds)
        let member = Member(id: id, peerURLs: peerURLs, isLearner: isLearner)
        return try proposeChecked(isLearner ? .addLearnerNode : .addNode, id, MemberJSON.encode(member), now: now)
    }

    /// Proposes that the member `id` be removed, and returns the id of the change.
    package func removeMember(_ id: UInt64, now: Int64) throws(MembershipChangeError) -> UInt64 {
        try proposeChecked(.removeNode, id, [], now: now)
    }

    /// Proposes `peerURLs` as the new URLs of the member `id`, and returns the id of the change.
    package func updateMember(_ id: UInt64, peerURLs: [String], now: Int64) -> UInt64 {
        let isLearner = applied.cluster.members[id]?.isLearner ?? false
        let member = Member(id: id, peerURLs: peerURLs, isLearner: isLearner)
        return propose(.updateNode, id, MemberJSON.encode(member), now: now)
    }

    /// Proposes that the learner `id` become a voter, and returns the id of the change. Only the leader can do this,
    /// because only it knows how much of the log the learner has.
    package func promoteMember(_ id: UInt64, now: Int64) throws(MembershipChangeError) -> UInt64 {
        let progress = raft.status.progress
        guard isLeader, let own = progress[settings.memberID] else { throw .notLeader }
        do throws(Cluster.Refusal) {
            guard let learner = progress[id] else { throw .idNotFound }
            try ReconfigurationCheck.learner(match: learner.match, leaderMatch: own.match)
        } catch {
            throw .refused(error)
        }
        return try proposeChecked(.addNode, id, MemberJSON.promotion(of: id), now: now)
    }

    /// Why the strict check refuses a change of the member `id` now. etcd checks once, because it drops a change that would have
    /// to wait. Here one that has waited is checked again: two changes that are safe alone may cost the quorum together.
    private func strictRefusal(_ type: ConfigurationChangeType, _ id: UInt64, now: Int64) -> Cluster.Refusal? {
        guard settings.strictReconfigurationCheck else { return nil }
        let check = ReconfigurationCheck(
            applied.cluster, ownID: settings.memberID, now: now, activeSince: peerActiveSince)
        do throws(Cluster.Refusal) {
            switch (type, applied.cluster.members[id]?.isLearner) {
            case (.addNode, nil), (.addLearnerNode, nil): try check.add(isLearner: type == .addLearnerNode)
            case (.addNode, true): try check.promote()
            case (.removeNode, _): try check.remove(id)
            default: break
            }
            return nil
        } catch {
            return error
        }
    }

    private func proposeChecked(
        _ type: ConfigurationChangeType, _ memberID: UInt64, _ context: [UInt8], now: Int64
    ) throws(MembershipChangeError) -> UInt64 {
        if let refusal = strictRefusal(type, memberID, now: now) { throw .refused(refusal) }
        return propose(type, memberID, context, now: now)
    }

    func propose(
        _ type: ConfigurationChangeType, _ memberID: UInt64, _ context: [UInt8], now: Int64
    ) -> UInt64 {
        let id = nextRequestID()
        membershipChanges.add(
            ConfigurationChange(id: id, type: type, nodeID: memberID, context: context), now: now)
        return id
    }

    /// Gives Raft the next change, if there is a leader to accept it.
    func proposeMembershipChange(now: Int64) {
        proposeForwardedChanges(now: now)
        correctOlderPatches(now: now)
        while let change = membershipChanges.next(now: now, applied: appliedIndex),
            let refusal = strictRefusal(change.type, change.nodeID, now: now), membershipChanges.finish(change.id)
        {
            output.changes.append(MembershipChangeResult(id: change.id, members: .failure(.refused(refusal))))
        }
        guard let change = membershipChanges.next(now: now, applied: appliedIndex), leader != 0,
            !waitsForHandover(change, now: now)
        else {
            return
        }
        if isLeader && !raft.takesConfigurationChange { return }
        // A leader that drops the change leaves an empty entry in its place, directly before the marker.
        let marker = isLeader ? nil : entryWithoutEffect()
        // Without a leader Raft refuses the change, and the next turn proposes it again.
        guard (try? raft.proposeConfigurationChange(change, followedBy: marker)) != nil else { return }
        membershipChanges.noteProposed(change.id, marker: marker)
    }

    /// Keeps a change that another member has forwarded, when Raft would drop it now.
    /// - Returns: Whether it was kept.
    func keepsForLater(_ message: Message) -> Bool {
        guard isLeader, message.entries.contains(where: { $0.type == .configurationChange }),
            !raft.takesConfigurationChange
        else { return false }
        return forwardedChanges.add(message)
    }

    /// Gives Raft the changes that other members have forwarded. Raft appends them, or forwards them if another member
    /// leads now. One that is no longer safe becomes an empty entry, as in etcd, from which its sender learns that it was dropped.
    private func proposeForwardedChanges(now: Int64) {
        guard !forwardedChanges.isEmpty else { return }
        forwardedChanges.dropExpired(now: now, timeout: settings.requestTimeout)
        while leader != 0, !isLeader || raft.takesConfigurationChange, var message = forwardedChanges.takeFirst() {
            for (position, entry) in message.entries.enumerated() where entry.type == .configurationChange {
                guard let change = try? ConfigurationChange(decoding: entry.data) else { continue }
                if strictRefusal(change.type, change.nodeID, now: now) != nil { message.entries[position] = Entry() }
            }
            // If Raft refuses the message, it is lost as if by the network.
            try? raft.step(message)
        }
    }

    /// `entries` were committed while a change waits. If one is the marker of that change, it may show that Raft dropped the change.
    func noteCommitted(_ entries: [Entry], now: Int64) {
        for entry in entries where entry.type == .normal && membershipChanges.noteCommitted(entry) {
            membershipChanges.postpone(until: now + settings.heartbeatMilliseconds, after: entry.index)
        }
    }

    /// A leader that is to be removed transfers its leadership first. Otherwise the others would have to wait for an
    /// election timeout, because they accept nothing from it once they have applied its removal. If the transfer has
    /// not succeeded within that time, it is removed anyway.
    private func waitsForHandover(_ change: ConfigurationChange, now: Int64) -> Bool {
        if let start = membershipChanges.handoverStart(of: change.id) {
            let election = settings.electionMilliseconds
            let tick = election / Int64(settings.electionTicks)
            if change.nodeID == leader { return now < start + election }
            // The writes that were sent to it during the transfer have two links to cross, and are lost once it is removed.
            let passingOn = 2 * (followedSince - start + tick)
            return now < followedSince + min(passingOn, election)
        }
        guard change.type == .removeNode, change.nodeID == leader else { return false }
        let own = confState.voters.contains(settings.memberID) ? settings.memberID : nil
        guard let target = isLeader ? bestFollower : own else { return false }
        raft.transferLeadership(to: target)
        membershipChanges.noteHandover(change.id, now: now)
        return true
    }

    func expireMembershipChanges(now: Int64) {
        for (id, start) in membershipChanges.takeExpired(now: now, timeout: settings.requestTimeout) {
            let error = timeoutError(ofRequestFrom: start)
            output.changes.append(MembershipChangeResult(id: id, members: .failure(.timedOut(error))))
        }
    }
}

// MARK: - What was applied

extension Consensus {
    /// Makes the change in Raft that the state machine has made in its list of members, and answers whoever waits for it.
    func follow(_ change: AppliedChange, now: Int64) {
        let made = try? change.result.get()
        // Raft takes the configuration of a leader's snapshot at once, and that has this change and later ones.
        if let made, change.index > raft.pendingSnapshotIndex {
            guard (try? raft.applyConfigurationChange(made.asV2)) != nil else {
                invariantFailure("Raft refuses a change of members that the state machine has made")
            }
        }
        if made?.type == .removeNode, made?.nodeID == settings.memberID { output.removedSelf = true }
        noteOlderPatches(change, isRefused: made == nil, now: now)
        guard membershipChanges.finish(change.logged.id) else { return }
        let members = change.result.map { _ in change.cluster.sortedMembers }.mapError(MembershipChangeError.refused)
        output.changes.append(MembershipChangeResult(id: change.logged.id, members: members))
    }
}
