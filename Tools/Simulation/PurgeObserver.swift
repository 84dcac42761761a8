import EtcdMemberCore

extension MemberProcess {
    /// Leader or not, a member keeps the entries that it could send to one that was up to date at a purge and is away since.
    func judgePurge(snapshotIndex: UInt64, needed: BackendWork.NeededLog?) {
        guard core.settings.catchesUpFromWAL else { return }
        for other in world.machines where other !== machine && core.confState.voters.contains(other.memberID) {
            if let process = other.process, core.peerActiveSince(other.memberID) != nil {
                let index = min(process.core.committedIndex, core.committedIndex)
                nextOfPeers[other.memberID] = index >= snapshotIndex ? index + 1 : nil
            } else if let next = nextOfPeers[other.memberID], next >= core.firstAvailableIndex {
                world.recorder.check(
                    min(needed?.from ?? .max, snapshotIndex + 1) <= next,
                    "m\(machine.number) may purge entry \(next), which m\(other.number) will need")
            }
        }
    }
}
