import EtcdAPI
import EtcdApplier
import EtcdBackup
import EtcdDataDirectory
import EtcdInvariants
import EtcdLease
import EtcdRaftMessages
import EtcdRepair

/// Hands committed entries to the state machine, and collects their outcomes.
extension MemberCore {
    func applyCommitted(now: Int64, _ budget: inout Int) {
        followCompaction(now: now)
        guard budget > 0, !committed.isEmpty, applier.obstacle == nil, !contests.holdsBackEntries else { return }
        applier.beginObserving()
        // Responses and events leave when the turn ends, and should not wait for the reads of a later entry.
        if reads.hasReady(applied: appliedIndex) { applier.mayWaitForDisk = false }
        while budget > 0, !waitsForCommit, !waitsForCompaction, let entry = committed.first,
            apply(misreading?(entry) ?? entry, logged: entry, now: now, &budget)
        {
            applier.mayWaitForDisk = false
            applyAllowance?.bytes -= entry.data.count
            // A deletion or a put with `ignore_value` stores far more than its entry has.
            let bytes = max(entry.data.count, exchange(&storedByEntry, with: 0))
            brake.applied(bytes: bytes)
            backlogLimit.applied(entry.index, bytes: bytes)
            followCompaction(now: now)
            let responses = committed.removeFirst()
            if !responses.isEmpty { route(responses) }
        }
        if !committed.isEmpty, isBraked { brake.noteWaiting(through: committedIndex) }
        dropAppliedEntries()
        keepLogFromJoiners()
    }

    /// Returns whether the whole entry is applied.
    private func apply(_ entry: Entry, logged: Entry, now: Int64, _ budget: inout Int) -> Bool {
        invariant(entry.index == appliedIndex + 1, "Raft handed out an entry out of order")
        guard mayUseStore || entry.type == .normal else { return false }
        let applier = applier
        let backend = applier.backend
        let isNew = entry.index > backend.consistentIndex
        switch entry.type {
        case .normal:
            let version = clusterVersion
            let pending = backend.pendingBytes
            let revision = applier.store.currentRevision
            var progress = usingStore { applier.apply(entry, now: now, budget: &budget) }
            if case .contested = progress, mayUseStore, let flaws = rule(on: entry) {
                progress = usingStore { applier.apply(entry, now: now, budget: &budget, under: flaws) }
            }
            storedByEntry += backend.pendingBytes - pending
            // The file is slow, and the clients of what is applied have waited long enough.
            if wasStoodIn { budget = 0 }
            guard case .applied(let outcome) = progress else { return false }
            if let obstacle = applier.obstacle {
                output.refusal = StartError("the log entry at index \(entry.index) cannot be applied: \(obstacle)")
                return false
            }
            if entry.data.isEmpty {
                lastEmptyIndex = entry.index
                if entry.term == term { beginTerm(now: now) }
            } else if !membershipChanges.isEmpty {
                noteEntry(entry, now: now)
            }
            if doubt.holdsResponses, outcome != nil, applier.store.currentRevision > revision { noteOwnWrite(entry) }
            if let stale = applier.takeStaleRevision() { doubtRefusal(ofAuthRevision: stale) }
            if let outcome { finish(outcome) }
            if clusterVersion != version { clusterVersionChanged(isNew: isNew) }
        case .configurationChange: applyConfigurationChange(entry, now: now)
        case .configurationChangeV2: applyConfigurationChangeV2(entry)
        }
        if entry.type != .normal {
            budget -= 1
            if isNew { applier.save(confState) }
            applier.beginObserving()
        }
        history.applied(logged, records: recordsDigest.value(of: applier))
        // As Raft committed it, so that a restore notices if it was applied otherwise.
        backupJournal?.record(logged, isNew: isNew, of: self, now: now)
        appliedIndex = entry.index
        bytesSinceSnapshot += entry.data.count
        bytesSinceDrop += entry.data.count
        lastAppliedTerm = entry.term
        return true
    }

    /// The first entry of the term is applied.
    private func beginTerm(now: Int64) {
        if isLeader {
            // From here on this member is the primary lessor.
            applier.lessor.promote(extend: settings.electionMilliseconds, now: now, limit: 0)
        } else {
            // A leader of etcd 3.4 drops the reads that it was asked to confirm before this.
            reads.askAgain()
        }
    }

    private func clusterVersionChanged(isNew: Bool) {
        if let refusal = StartError(unlessServed: clusterVersion) { output.refusal = refusal }
        // A database made by etcd 3.4 lacks the ConfState.
        if isNew { applier.save(confState) }
    }

    /// Replies up to this length are not counted. There are at most as many of them as waiting requests.
    private static let smallReply = 16 << 10

    /// The reply, or an error if the earlier replies of this turn leave no room for it.
    private func bounded(_ reply: Applier.Reply) -> Applier.Reply {
        guard case .message(let bytes) = reply, bytes.count > Self.smallReply else { return reply }
        guard replyBytes == 0 || replyBytes + bytes.count <= replyBytesLimit else {
            return .failure(.answerTooLarge)
        }
        replyBytes += bytes.count
        return reply
    }

    private func finish(_ outcome: Applier.Outcome) {
        if case .whenCompacted(let revision, let message) = outcome.reply {
            physicalCompactions.add(
                Applier.Outcome(requestID: outcome.requestID, reply: .message(message)), revision: revision)
            output.requestsWithoutTimeout.append(outcome.requestID)
        } else {
            output.outcomes.append(Applier.Outcome(requestID: outcome.requestID, reply: bounded(outcome.reply)))
        }
    }
}
