import EtcdRaft

/// Finds out that a leader commits nothing while a quorum might do without it.
///
/// Members go on sending and answering heartbeats while they write, so that slow disks cost no leader. But that would also keep a
/// leader in office whom stalled disks have left without a quorum. In a standstill they count as silent, as members of etcd are, and
/// Raft's pre-votes and quorum check show whether the others can do better.
struct Standstill {
    private let electionTicks: Int
    private var committed: UInt64 = 0
    /// For how long the next entry has waited until a follower had it on disk, and since then.
    private var ticks = (before: 0, since: 0)
    /// The tick at which each voter last said that it is writing, unless it has said otherwise since.
    private var writing: [UInt64: Int] = [:]
    /// The ``bits(of:where:)`` the voters with which each follower is connected, itself included. Members of etcd do not tell.
    var reach: [UInt64: UInt64] = [:]
    private var wasReached = false

    /// Whether entries have waited an election timeout for a quorum.
    var lacksQuorum: Bool { ticks.before + ticks.since >= electionTicks }

    init(electionTicks: Int) { self.electionTicks = electionTicks }

    /// A commit ends it at once, or the appends that follow the commit would be lost.
    func isReached(committed: UInt64) -> Bool { wasReached && committed == self.committed }

    /// A bit for each voter, in the order of their ids.
    static func bits(of voters: some Sequence<UInt64>, where isSet: (UInt64) -> Bool) -> UInt64 {
        voters.sorted().reduce(0) { $0 << 1 | (isSet($1) ? 1 : 0) }
    }

    mutating func heard(from voter: UInt64, isWriting: Bool, tick: Int) { writing[voter] = isWriting ? tick : nil }

    mutating func tick(_ tick: Int, _ status: Status, isWriting: Bool) {
        let (own, commit) = (status.basic.id, status.basic.hardState.commit)
        guard exchange(&committed, with: commit) == commit, commit < status.basic.lastIndex, !status.progress.isEmpty
        else {
            return (ticks, wasReached) = ((0, 0), false)
        }
        heard(from: own, isWriting: isWriting, tick: tick)
        writing = writing.filter { tick - $0.value < electionTicks }
        let voters = status.progress.filter { !$0.value.isLearner }
        if voters.contains(where: { $0.key != own && $0.value.match > commit }) {
            ticks.since += 1
        } else {
            ticks.before += 1
        }
        let ahead = voters.filter { $0.key != own && $0.value.match > commit }
        // A voter that those cannot reach either is down.
        let free = Self.bits(of: voters.keys) { ahead[$0] != nil || writing[$0] == nil }
        let able = ahead.keys.map { ((reach[$0] ?? .max) & free).nonzeroBitCount }.max() ?? 0
        // After a stall that all have shared, the follower's time says little about its disk.
        let timeoutTicks = min(
            DiskWatchdog.outpacedFactor * ticks.before, DiskWatchdog.maximumElectionDelay * electionTicks)
        wasReached = able > voters.count / 2 && ticks.since >= max(electionTicks, timeoutTicks)
    }
}
