import EtcdDataDirectory

/// What a member's lineage lacks, going by the voters that agree with it. It is acted on only if their whole stores are equal.
///
/// All are to end with one lineage that has whatever any of them has seen, so that each can repair the others when it leads.
struct LineageLesson {
    /// Nil if nobody has an origin to give.
    let teacher: UInt64?
    let action: Integrity.Action

    /// The leader's lineage holds where two differ. Any voter's gives an origin to a member without one, and fills gaps.
    init?(_ poll: HashPoll, _ facts: Integrity.Facts) {
        guard let own = facts.position.lineage else { return nil }
        for member in poll.agreeing {
            guard let theirs = poll.reports[member]?.wellFormedLineage, theirs.origin != nil else { continue }
            let teaches = member == facts.leader ? own.wouldChange(byAdopting: theirs) : own.wouldLearn(from: theirs)
            if own.origin == nil || teaches {
                (teacher, action) = (member, .adopt(theirs))
                return
            }
        }
        guard own.origin == nil, Self.choosesOrigin(poll, facts) else { return nil }
        (teacher, action) = (nil, .chooseOrigin)
    }

    /// The leader does. If that tells no history, as etcd, the first of the voters that agree does.
    private static func choosesOrigin(_ poll: HashPoll, _ facts: Integrity.Facts) -> Bool {
        if facts.isLeader { return poll.verdict == .agreed }
        guard facts.isVoter, poll.asked.contains(facts.leader), poll.reports[facts.leader] == nil else { return false }
        return poll.agreeing.first { poll.reports[$0] != nil }.map { facts.memberID < $0 } ?? false
    }
}
