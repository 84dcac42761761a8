import EtcdMemberCore
import EtcdWriteAheadLog

extension MemberProcess {
    /// A member that starts can send the entries before its snapshot that etcd might still have in memory.
    func judgeSurvey() {
        let (start, commit) = (core.appliedIndex, opened.directory.restored.hardState.commit)
        if consensus.firstAvailableIndex <= start { return world.recorder.note(.surveyedWAL, machine.number, start) }
        guard core.settings.catchesUpFromWAL, !core.isOnlyMember, start > max(1, core.lastEntryNotWorthSending),
            start + machine.configuration.snapshotCount > commit,
            let log = try? WriteAheadLog.read(disk: machine.disk, directory: paths.wal).entries
        else { return }
        // Only in its first term with a leader can no entry have been replaced, unless the cluster was forced.
        guard core.history.record.lineage.forcing == nil else { return }
        world.recorder.check(
            log.count < start || log[Int(start) - 1].term != 2 || log.last?.term != 2,
            "m\(machine.number) has forgotten the entries before its snapshot \(start)")
    }

    /// On a disk that is nearly full, a new segment leaves nothing for another purge.
    func judgeEarlyPurge() {
        guard let free = try? machine.disk.freeBytes(paths.wal), free < core.settings.snapshotBytes / 2 else { return }
        let kept = BackendWork.Kept(machine.configuration).segments
        let left = (try? WriteAheadLog.purge(disk: machine.disk, directory: paths.wal, keeping: kept)) ?? []
        world.recorder.check(left.isEmpty, "m\(machine.number) keeps \(left.count) old segments on a full disk")
    }

    /// Leader or not, a member keeps the entries that it could send to one that lags, be that away or connected.
    func judgePurge(snapshotIndex: UInt64, needed: BackendWork.NeededLog) {
        guard core.settings.catchesUpFromWAL else { return }
        let given = core.lastEntryNotWorthSending
        let peers = core.confState.voters.filter { $0 != core.settings.memberID }
        nextOfPeers = nextOfPeers.filter { peers.contains($0.key) }
        for peer in peers {
            // A copied directory gives several machines one id.
            guard let other = world.machines.first(where: { $0.memberID == peer }) else {
                nextOfPeers[peer] = nil; continue
            }
            if let process = other.process { nextOfPeers[peer] = process.consensus.committedIndex + 1 }
            if let next = nextOfPeers[peer], next >= consensus.firstAvailableIndex, next > given {
                world.recorder.check(
                    min(needed.from, snapshotIndex + 1) <= next,
                    "m\(machine.number) may purge entry \(next), which m\(other.number) will need")
            }
        }
    }
}
