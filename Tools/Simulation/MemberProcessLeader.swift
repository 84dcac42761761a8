/// Calls that require a leader, as the server's guard treats them.
extension MemberProcess {
    /// To be called at every tick and every change of the leader.
    func followLeaderAbsence() {
        let (absence, election) = (raftLoop.leaderAbsence, core.settings.electionMilliseconds)
        // etcd trusts a leader whose process has ended for one timeout, and then takes two to three to end streams.
        leaderless = consensus.leader == 0 ? leaderless ?? (now, absence.takesCalls ? election : 0) : nil
        let (time, trust) = leaderless.map { (now - $0.since, $0.trust) } ?? (0, 0)
        let isInTime = absence.endsStreams ? time >= 2 * election : time < 3 * election + trust
        world.recorder.check(
            isInTime, "m\(machine.number) \(absence.endsStreams ? "ends" : "keeps") streams \(time) ms without a leader"
        )
        world.recorder.check(
            absence.takesCalls ? time < 2 * election : consensus.leader == 0,
            "m\(machine.number) \(absence.takesCalls ? "takes" : "refuses") calls \(time) ms without a leader")
        guard absence.endsStreams else { return }
        // Every second watcher requires a leader.
        for (id, stream) in watch.streams.sorted(by: { $0.key.rawValue < $1.key.rawValue }) where id.rawValue % 2 == 0 {
            world.recorder.note(.endedWithoutLeader, machine.number)
            closeWatchStream(id)
            stream.deliver(nil)
        }
    }
}
