import EtcdAPI
import EtcdApplier
import EtcdMembership
import EtcdRaftMessages

/// Finds the ``Ruling`` for each contested entry. Applying waits at such an entry while the other members are asked; Raft goes on.
///
/// This server proposes nothing that it would refuse. So a contested entry has come through a member of etcd, or a change of
/// permissions or alarms has overtaken it on its way to the log.
struct Contests {
    /// How long a member may take to answer, and the pause before a round is repeated, in milliseconds.
    static let (timeout, pause): (Int64, Int64) = (2_000, 100)

    enum State {
        case idle
        /// The entry at `index` waits, and nobody has been asked yet.
        case due(index: UInt64)
        case asking
        /// What the members have told holds for the entries that were committed when they were asked.
        case answered([UInt64: PeerRules], through: UInt64)
    }

    var state = State.idle
    var precedents: Precedents
    /// The rulings of this turn, for the log.
    var untold: [Ruling] = []
    /// The members that the cluster had when this one joined it. The log may name none of them until its end.
    var firstPeers: [Member] = []

    var holdsBackEntries: Bool {
        switch state {
        case .due, .asking: true
        case .idle, .answered: false
        }
    }
}

extension MemberCore {
    /// The members to ask about a contested entry. One that was forced to be alone has only its old peers in its log.
    fileprivate var peersForContests: [Member] {
        guard !(start.endsAlone && appliedIndex < start.commit) else { return [] }
        let cluster = applier.cluster
        return otherMembers
            + contests.firstPeers.filter { cluster.members[$0.id] == nil && !cluster.removed.contains($0.id) }
    }

    /// The flaws by which to apply the contested `entry`; nil until the other members have been asked.
    func rule(on entry: Entry) -> PatchFlaws? {
        if let earlier = contests.precedents[entry.index] {
            if !earlier.isCertain { doubt.begin() }
            return earlier.flaws
        }
        var peers: [UInt64: PeerRules] = [:]
        if case .answered(let answers, let through) = contests.state, entry.index <= through {
            peers = answers
        } else if !peersForContests.isEmpty {
            contests.state = .due(index: entry.index)
            return nil
        }
        let id = entry.data.withUnsafeBytes { try? RaftRequestView($0).id } ?? 0
        let restarted = peers.keys.filter(applier.hasRestartedUnderAlarm)
        var ruling = Ruling(
            at: entry.index, peers: peers, own: applier.ownFlaws, restarted: restarted,
            isProposer: { Applier.mayHaveAssigned(id, member: $0) },
            admission: { applier.admission(of: entry, under: $0) })
        // An entry from before this member joined may be older than the releases that the others run now.
        if applier.cluster.members[settings.memberID] == nil { ruling.isCertain = false }
        contests.precedents.add(ruling)
        logIsReplayable = false
        if !ruling.isCertain { doubt.begin() }
        contests.untold.append(ruling)
        return ruling.flaws
    }
}

extension MemberLoop {
    /// Saves and logs the rulings of this turn, and asks the other members about the contested entry that waits, if one does.
    func followContests() {
        if !core.contests.untold.isEmpty || core.doubt.isOpen != core.history.record.isInDoubt {
            for ruling in exchange(&core.contests.untold, with: []) { note(.ruled(ruling)) }
            // The backend's thread writes this before it commits those entries.
            core.history.record.rulings = core.contests.precedents.rulings
            core.history.record.isInDoubt = core.doubt.isOpen
            pending.backendWork.append(.saveHistory(core.history.record))
        }
        guard case .due(let index) = core.contests.state else { return }
        core.contests.state = .asking
        let (members, through) = (core.peersForContests, core.committedIndex)
        var answers: [UInt64: PeerRules] = [:]
        for member in members {
            order(.ask(member, .rules(from: index), timeout: Contests.timeout)) { [unowned self] outcome in
                answers[member.id] = if case .rules(let rules) = outcome { rules } else { .unknown }
                guard answers.count == members.count else { return }
                // A member that has just started has reached nobody yet, and loses nothing by waiting.
                guard core.leader != 0 || answers.values.contains(where: { $0 != .unknown }) else {
                    return pause(Contests.pause) { [unowned self] in resumeApplying(.idle) }
                }
                resumeApplying(.answered(answers, through: through))
            }
        }
    }

    private func resumeApplying(_ state: Contests.State) {
        core.contests.state = state
        asksForTurn()
    }
}
