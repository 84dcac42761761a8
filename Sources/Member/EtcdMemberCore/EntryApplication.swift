import EtcdAPI
import EtcdApplier
import EtcdBackup
import EtcdBudget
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
        var now = now
        while budget > 0, !waitsForCommit, !waitsForCompaction, let entry = committed.first,
            apply(misreading?(entry) ?? entry, logged: entry, now: now, &budget)
        {
            // Responses and events leave when the turn ends, and should not wait for the reads of a later entry.
            applier.mayWaitForDisk = false
            if isLeader, let readClock { now = readClock() }
            applyAllowance?.bytes -= entry.data.count
            // A deletion or a put with `ignore_value` stores far more than its entry has.
            let bytes = max(entry.data.count, exchange(&storedByEntry, with: 0))
            brake.applied(bytes: bytes)
            backlogLimit.applied(entry.index, bytes: bytes)
            followCompaction(now: now)
            let responses = committed.removeFirst()
            if !responses.isEmpty { requests.append(.applied(responses)) }
        }
        if !committed.isEmpty, isBraked { brake.noteWaiting(through: committedIndex) }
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
            var progress = applier.apply(entry, now: now, budget: &budget)
            if case .contested = progress, mayUseStore, let flaws = rule(on: entry) {
                progress = applier.apply(entry, now: now, budget: &budget, under: flaws)
            }
            storedByEntry += backend.pendingBytes - pending
            guard case .applied(let outcome) = progress else { return false }
            if let obstacle = applier.obstacle {
                output.refusal = StartError("the log entry at index \(entry.index) cannot be applied: \(obstacle)")
                return false
            }
            applier.lessor.entryEnded()
            if entry.data.isEmpty, entry.term == term, isLeader {
                // From the first entry of its term on, this member is the primary lessor.
                applier.lessor.promote(extend: settings.electionMilliseconds, now: now, limit: 0)
            }
            if doubt.holdsResponses, outcome != nil, applier.store.currentRevision > revision { noteOwnWrite(entry) }
            if let stale = applier.takeStaleRevision() { doubtRefusal(ofAuthRevision: stale) }
            if let outcome { finish(outcome) }
            if clusterVersion != version { clusterVersionChanged(isNew: isNew) }
        case .configurationChange: applyConfigurationChange(entry)
        case .configurationChangeV2: skipConfigurationChange(entry)
        }
        if entry.type != .normal {
            budget -= 1
            if isNew { applier.save(confState) }
            applier.beginObserving()
        }
        history.applied(logged, records: recordsDigest.value(of: applier))
        // As Raft committed it, so that a restore notices if it was applied otherwise.
        recordForBackup(logged, isNew: isNew, now: now)
        appliedIndex = entry.index
        bytesSinceSnapshot += entry.data.count
        appliedBytes += entry.data.count
        lastAppliedTerm = entry.term
        return true
    }

    /// Whether the next entry waits for a commit of `db`. One that is half applied cannot be committed, and so goes on.
    var waitsForCommit: Bool {
        let backend = applier.backend
        return backend.pendingBytes >= stages.uncommitted && !backend.isWithinEntry && settings.rules.has(.fullPages)
    }

    /// To be called once in a heartbeat interval: notes the rules that hold entries back, and the memory in use.
    func noteLoad() {
        if !committed.isEmpty, waitsForCommit { load.note(.fullPages) }
        if !committed.isEmpty, waitsForCompaction { load.note(isBraked ? .lateCompaction : .nearQuota) }
        load.note(used: applier.backend.pendingBytes + brake.committingBytes, of: .pages)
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
