import EtcdMembership

/// A voter's word to its leader that it should not be the next one: it is about to stop, cannot campaign, or has a slow `db`.
///
/// It is repeated in every heartbeat interval, and holds for an election timeout. So no notice that is lost or late, and no restart,
/// can leave a leader with a wrong opinion for long.
package struct UnfitNotice: Codable, Sendable {
    package var member: UInt64

    package init(member: UInt64) { self.member = member }
}

extension Consensus {
    var isUnfitToLead: Bool { isLeaving || !raft.isPromotable || isDatabaseLate }

    package func take(_ notice: UnfitNotice) {
        if isLeader, confState.voters.contains(notice.member) { unfitNotices[notice.member] = ticks }
    }

    /// Whether the voter `member` has lately told this leader that it is unfit.
    func isUnfit(_ member: UInt64) -> Bool { unfitNotices[member].map { ticks - $0 < settings.electionTicks } ?? false }
}

extension ConsensusLoop {
    /// Tells the leader if this voter is unfit. One notice is under way at a time.
    func tellIfUnfit() {
        guard core.isUnfitToLead, !isTellingUnfit, !core.isLeader, let leader = core.addressableLeader,
            core.confState.voters.contains(core.settings.memberID)
        else { return }
        isTellingUnfit = true
        let notice = UnfitNotice(member: core.settings.memberID)
        order(.ask(leader, .unfit(notice), timeout: core.settings.electionMilliseconds)) { [unowned self] _ in
            isTellingUnfit = false
        }
    }
}
