import EtcdInvariants
import EtcdMVCC

/// What happened in a comparison of the members' data.
package enum HashCheckNote: Equatable {
    case differs(own: RevisionHash, MemberHash)
    /// The comparison at the current revision is over, with this many members responding.
    case finished(peers: Int)
    case startsCompactions
    case compactionIsEqual(revision: Int64, peers: Int)
    /// Not every member had a hash of this compaction.
    case skipsCompaction(revision: Int64)
    case compactionDiffers(own: RevisionHash, MemberHash)
    case finishedCompactions(compared: Int)
    /// For the whole cluster if `member` is 0.
    case raisesAlarm(member: UInt64)
}

/// One of etcd's two periodic checks: the leader compares its data with that of the others. If a member's data differs, it raises the
/// alarm CORRUPT, and the cluster accepts no more writes.
struct HashCheck {
    enum Kind { case currentRevision, compactions }

    private enum State {
        case pausing(Ticket)
        case hashing(Ticket)
        case asking(HashPoll, own: RevisionHash)
        /// The second hash is to have all that was committed before the others answered.
        case catchingUp(Ticket, before: RevisionHash, [MemberHash])
        case hashingAgain(Ticket, before: RevisionHash, [MemberHash])
        case listing(Ticket)
        /// One compaction after the other, until one gives a result.
        case comparing(HashPoll, hashes: [RevisionHash], place: Int)
    }

    private let kind: Kind
    private let interval: Int64
    private var state: State
    /// The newest compaction that all members were found to agree on.
    private var checkedRevision: Int64 = 0

    init(_ kind: Kind, every interval: Int64, _ out: inout Outbox) {
        self.kind = kind
        self.interval = max(1, interval)
        state = .pausing(out.order(.pause(self.interval)))
    }

    mutating func take(_ ticket: Ticket, _ result: Integrity.Result, _ facts: Integrity.Facts, _ out: inout Outbox) {
        switch state {
        case .pausing(ticket):
            guard facts.isLeader else { return rest(&out) }
            guard kind == .compactions else { return state = .hashing(out.order(.hashStore)) }
            out.note(.check(.startsCompactions))
            state = .listing(out.order(.listCompactionHashes))
        case .hashing(ticket):
            guard case .ownHash(let own) = result else { return rest(&out) }
            proceed(poll(at: own.revision, facts, &out), own: own, &out)
        case .asking(var poll, let own):
            if poll.take(ticket, result, now: facts.now, &out) { proceed(poll, own: own, &out) }
        case .catchingUp(ticket, let before, let answers):
            guard case .done = result, facts.isLeader else { return rest(&out) }
            state = .hashingAgain(out.order(.hashStore), before: before, answers)
        case .hashingAgain(ticket, let before, let answers):
            if case .ownHash(let after) = result { judge(before: before, after: after, answers, facts, &out) }
            rest(&out)
        case .listing(ticket):
            guard case .compactionHashes(let kept) = result else { return rest(&out) }
            compare(Array(kept.prefix { $0.revision > checkedRevision }), from: 0, facts, &out)
        case .comparing(var poll, let hashes, let place):
            guard poll.take(ticket, result, now: facts.now, &out) else { return }
            guard poll.isComplete else { return state = .comparing(poll, hashes: hashes, place: place) }
            guard judge(compaction: hashes[place], poll.asked.map { poll.hashes[$0] }, facts, &out) else {
                return compare(hashes, from: place + 1, facts, &out)
            }
            out.note(.check(.finishedCompactions(compared: place + 1)))
            rest(&out)
        // The result belongs to another protocol.
        case .pausing, .hashing, .catchingUp, .hashingAgain, .listing: return
        }
    }

    private mutating func rest(_ out: inout Outbox) { state = .pausing(out.order(.pause(interval))) }

    /// As in etcd, learners are asked too.
    private func poll(at revision: Int64, _ facts: Integrity.Facts, _ out: inout Outbox) -> HashPoll {
        var poll = HashPoll(facts)
        for member in facts.otherMembers {
            poll.ask(member, .hash(of: member, revision: revision, timeout: facts.requestTimeout), &out)
        }
        return poll
    }

    private mutating func proceed(_ poll: HashPoll, own: RevisionHash, _ out: inout Outbox) {
        invariant(kind == .currentRevision, "a check of compactions has hashed the store")
        guard poll.isComplete else { return state = .asking(poll, own: own) }
        state = .catchingUp(out.order(.catchUp), before: own, poll.asked.compactMap { poll.hashes[$0] })
    }

    private func judge(
        before: RevisionHash, after: RevisionHash, _ answers: [MemberHash], _ facts: Integrity.Facts,
        _ out: inout Outbox
    ) {
        if let wrong = CorruptionVerdict.wrongMember(leader: facts.memberID, before: before, after: after, answers) {
            for answer in answers where answer.memberID == wrong { out.note(.check(.differs(own: before, answer))) }
            raiseAlarm(for: wrong, &out)
        }
        out.note(.check(.finished(peers: answers.count)))
    }

    private mutating func compare(
        _ hashes: [RevisionHash], from place: Int, _ facts: Integrity.Facts, _ out: inout Outbox
    ) {
        invariant(kind == .compactions, "a check of the current revision has listed compactions")
        guard place < hashes.count, !facts.otherMembers.isEmpty else {
            out.note(.check(.finishedCompactions(compared: hashes.count)))
            return rest(&out)
        }
        state = .comparing(poll(at: hashes[place].revision, facts, &out), hashes: hashes, place: place)
    }

    /// Returns whether the responses give a result.
    private mutating func judge(
        compaction own: RevisionHash, _ answers: [MemberHash?], _ facts: Integrity.Facts, _ out: inout Outbox
    ) -> Bool {
        let wrong: [UInt64]
        switch CorruptionVerdict.compaction(leader: facts.memberID, own, peers: answers) {
        case .equal:
            out.note(.check(.compactionIsEqual(revision: own.revision, peers: answers.count)))
            checkedRevision = own.revision
            return true
        case .incomplete:
            out.note(.check(.skipsCompaction(revision: own.revision)))
            return false
        case .corrupt(let members): wrong = members
        // No majority shows which members are right, so the alarm is for the whole cluster.
        case .undecided: wrong = [0]
        }
        for case let answer? in answers where !own.matches(answer.hash) {
            out.note(.check(.compactionDiffers(own: own, answer)))
        }
        for member in wrong { raiseAlarm(for: member, &out) }
        return true
    }

    private func raiseAlarm(for member: UInt64, _ out: inout Outbox) {
        out.note(.check(.raisesAlarm(member: member)))
        out.add(.raiseAlarm(member: member))
    }
}
