/// Times the commits of the backend, and compares one that lasts with what the other voters commit meanwhile.
///
/// Like ``DiskWatchdog`` it counts ticks, so that a pause of the process is not held against the disk.
struct CommitWatchdog {
    private struct Commit {
        /// Of the last entry that it contains.
        var index: UInt64
        var ticks = 0
        /// A later entry: the newest when the commit became overdue. Whoever has it in `db` has overtaken the commit.
        var probe: (index: UInt64, tick: Int)?
        /// The first voter that had it, and the ticks in which that makes it the better one.
        var rival: (id: UInt64, ticks: Range<Int>)?
    }

    private let electionTicks: Int
    private var commit: Commit?
    /// Whether the backend has so much to commit that writes wait for it.
    var delaysWrites = false
    /// The last entry that a commit of this process has brought into `db`.
    private(set) var durableIndex: UInt64 = 0

    init(electionTicks: Int) {
        self.electionTicks = electionTicks
    }

    mutating func began(index: UInt64) { commit = Commit(index: index) }

    mutating func finished() { durableIndex = commit.take()?.index ?? durableIndex }

    /// A heartbeat interval has passed. A commit that delays nobody gets the request timeout, so that a cold cache deposes no leader.
    mutating func tick(applied: UInt64, requestTicks: Int) {
        guard var running = commit else { return }
        running.ticks += 1
        if running.probe == nil, running.ticks >= (delaysWrites ? electionTicks : requestTicks), applied > running.index
        {
            running.probe = (applied, running.ticks)
        }
        commit = running
    }

    /// The `db` of `voter` has the entries up to `index`.
    mutating func heard(from voter: UInt64, index: UInt64) {
        guard let running = commit, running.rival == nil, let probe = running.probe, index >= probe.index else {
            return
        }
        let taken = running.ticks - probe.tick + 1
        let start = running.ticks + max(electionTicks, DiskWatchdog.outpacedFactor * taken)
        commit?.rival = (voter, start..<start + taken)
    }

    /// The voter whose `db` does far better. Raft gives up a transfer after an election timeout, so it is named for as long as its disk
    /// has needed. Another attempt needs new evidence.
    mutating func takeBetterVoter() -> UInt64? {
        guard let running = commit, let rival = running.rival, running.ticks >= rival.ticks.lowerBound else {
            return nil
        }
        if running.ticks + 1 >= rival.ticks.upperBound { commit = Commit(index: running.index) }
        return rival.id
    }
}
