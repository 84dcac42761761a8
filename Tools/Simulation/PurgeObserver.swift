import EtcdMemberCore

extension MemberProcess {
    /// Leader or not, a member keeps the entries that it could send to one that was up to date at a purge and is away since.
    func judgePurge(snapshotIndex: UInt64, needed: BackendWork.NeededLog?) {
        guard core.settings.catchesUpFromWAL else { return }
        let peers = core.confState.voters.filter { $0 != core.settings.memberID }
        nextOfPeers = nextOfPeers.filter { peers.contains($0.key) }
        for peer in peers {
            // A copied directory gives several machines one id.
            guard let other = world.machines.first(where: { $0.memberID == peer }) else {
                nextOfPeers[peer] = nil; continue
            }
            if core.peerActiveSince(peer) != nil {
                let index = min(other.process?.core.committedIndex ?? 0, core.committedIndex)
                nextOfPeers[peer] = index >= snapshotIndex ? index + 1 : nil
            } else if let next = nextOfPeers[peer], next >= core.firstAvailableIndex {
                world.recorder.check(
                    min(needed?.from ?? .max, snapshotIndex + 1) <= next,
                    "m\(machine.number) may purge entry \(next), which m\(other.number) will need")
            }
        }
    }
}
