import EtcdRaftMessages

/// Times the writes of the log that need a sync, and compares them with what the other voters do in the same time.
///
/// It counts ticks, of which a process that was paused has missed none: a pause is not the disk's fault.
struct DiskWatchdog {
    private struct Write {
        var orderedAt: (tick: Int, milliseconds: Int64)
        /// Of its last entry; nil if it has none.
        var index: UInt64?
        var isVote: Bool
        /// The ticks for which a quorum did not have its entries.
        var uncommittedTicks = 0
        /// Those of them that went into the quorum's disks, and not into the distance.
        var diskTicks = 0

        /// A sync may begin and end within ticks that do not show it.
        var quorumTicks: Int { min(uncommittedTicks, diskTicks + 1) }
    }

    /// Tells the writes that need a sync from those that have only a commit index.
    private struct SyncFilter {
        private(set) var last = HardState()

        mutating func needsSync(_ order: Message) -> Bool {
            let state = order.term == 0 ? last : HardState(term: order.term, vote: order.vote)
            defer { last = state }
            return state != last || !order.entries.isEmpty || order.hasSnapshot
        }
    }

    /// A disk is worse than the quorum's if it is behind by this many of their commits. Equal disks differ by less: a write may wait
    /// for the one before it, and for the three syncs of a new segment.
    static let outpacedFactor = 4
    /// Elections and quorum checks wait for the disks of others for at most this many election timeouts; slower ones serve no request anyway.
    static let maximumElectionDelay = 5

    private let electionTicks: Int
    private(set) var ticks = 0
    private var outstanding: [Write] = []
    private var filters = (ordered: SyncFilter(), written: SyncFilter())
    private var lastFinish: (tick: Int, milliseconds: Int64) = (0, .min)
    /// How long the last write took, and the one before it.
    private var lastWriteTicks: (last: Int, before: Int)?
    private var lastWrite: (bytes: Int, milliseconds: Int64)?
    /// The last step of an election that was waited for, and until which tick.
    private var election = (term: UInt64(0), step: 0, until: 0)
    /// When this member asked for votes, in the terms that are recent enough to wait for.
    private var candidacies: [(term: UInt64, tick: Int)] = []
    /// Until which tick the target of a leadership transfer may be writing its vote.
    private var transferUntil = -1
    /// The last entry that was ordered, and the last tick at which it or another was on its way to this disk or a quorum's.
    private var traffic = (index: UInt64(0), tick: 0)
    private(set) var hasFailed = false
    /// Whether the disk is stalled, and has for as long not written what a quorum that is far quicker has committed. It stays so until
    /// a write finishes.
    private(set) var isOutpaced = false

    init(electionTicks: Int) {
        self.electionTicks = electionTicks
    }

    /// The ticks for which writes have waited while none finished.
    private var silence: Int { outstanding.first.map { ticks - max($0.orderedAt.tick, lastFinish.tick) } ?? 0 }

    var isWriting: Bool { !outstanding.isEmpty }

    var isWritingVote: Bool { outstanding.contains(where: \.isVote) }

    /// The whole heartbeat intervals that the present write has taken.
    var presentWrite: Int { max(0, silence - 1) }

    /// Whether no write has finished for an election timeout. A disk that is slow but makes progress is not stalled.
    var isStalled: Bool { silence >= electionTicks }

    /// Whether a write has taken more than a whole heartbeat interval, and is not hopeless yet: this member's own, or by its last
    /// one that of the peer which it waits for. No series of writes explains that a quorum is silent for longer than one may take.
    func isInSlowWrite(_ peer: PeerWrites, voters: Int) -> Bool {
        let (longest, peerTicks) = (Self.maximumElectionDelay * electionTicks, peer.presentWrite(tick: ticks))
        guard peer.isQuorumHeard(of: voters, since: ticks - longest) else { return false }
        if silence > 1 && silence <= longest { return true }
        // Nothing waits for that peer if a quorum has been heard without it.
        return peerTicks > 0 && peerTicks <= min(longest, peer.plausibleWrite)
            && !peer.isQuorumHeard(of: voters, since: ticks - 1)
    }

    mutating func ordered(_ order: Message, now: Int64) {
        let before = filters.ordered.last
        guard filters.ordered.needsSync(order) else { return }
        traffic.index = order.entries.last?.index ?? traffic.index
        let isVote = order.vote != 0 && filters.ordered.last != before
        outstanding.append(Write(orderedAt: (ticks, now), index: order.entries.last?.index, isVote: isVote))
    }

    /// The log has written `orders` together.
    mutating func written(_ orders: [Message], now: Int64) {
        var (count, bytes) = (0, 0)
        for order in orders where filters.written.needsSync(order) {
            count += 1
            for entry in order.entries { bytes += entry.data.count }
        }
        guard count > 0, let first = outstanding.first else { return }
        lastWriteTicks = (silence, lastWriteTicks?.last ?? silence)
        lastWrite = (bytes, now - max(first.orderedAt.milliseconds, lastFinish.milliseconds))
        lastFinish = (ticks, now)
        isOutpaced = false
        outstanding.removeFirst(min(count, outstanding.count))
    }

    /// The size and the duration of the last write, once.
    mutating func takeLastWrite() -> (bytes: Int, milliseconds: Int64)? { lastWrite.take() }

    /// The disk has failed permanently.
    mutating func failed() { hasFailed = true }

    /// This member has asked for votes in `term`, or has granted a pre-vote for it. The others must write before it hears of them
    /// again, which will take them about as long as it takes here. Members that campaigned meanwhile would split every vote.
    mutating func awaitElection(term: UInt64, isCandidate: Bool) {
        let step = isCandidate ? 2 : 1
        // Once for each, or a member that cannot win would keep the others from trying.
        guard (term, step) > (election.term, election.step) else { return }
        // A candidate has just written its own vote.
        election = (term, step, ticks + (isCandidate ? bounded(lastWriteTicks?.last) : writeTicks))
        candidacies.removeAll { [ticks, electionTicks] in ticks - $0.tick > Self.maximumElectionDelay * electionTicks }
        if isCandidate { candidacies.append((term, ticks)) }
    }

    /// A voter has responded to this member's candidacy in `term`. If that took an election timeout, so will its next vote, for this
    /// member or for itself. Without pre-vote a candidate with a quicker disk would always be a term ahead of it.
    mutating func awaitVoter(term: UInt64) {
        guard let asked = candidacies.first(where: { $0.term == term }), ticks - asked.tick >= electionTicks else {
            return
        }
        election.until = max(election.until, ticks + bounded(ticks - asked.tick))
    }

    /// How long a write is expected to take on any member. One long write may have been a stall that is long over.
    var writeTicks: Int { bounded(lastWriteTicks.map { min($0.last, $0.before) }) }

    private func bounded(_ ticks: Int?) -> Int { min(ticks ?? 0, Self.maximumElectionDelay * electionTicks) }

    /// This leader has told another member to campaign. If it gave the transfer up before that has written its vote, its next entry
    /// would cost both the election. Writes wait meanwhile, so only disks that were slow just now are reason enough.
    mutating func awaitTransferee() { if ticks - traffic.tick <= 1 { transferUntil = ticks + writeTicks } }

    var awaitsTransferee: Bool { ticks <= transferUntil }

    /// A heartbeat interval has passed. Returns whether it went into waiting for a disk, and so does not count toward an election:
    /// a member whose writes are not done could not write its vote either.
    mutating func tick(committed: UInt64, isQuorumWriting: Bool = true) -> Bool {
        ticks += 1
        if isWriting || committed < traffic.index { traffic.tick = ticks }
        // How long the oldest committed write has been so, and how long the quorum takes by the newest evidence.
        var (lead, lastCommit, nextCommit) = (0, 0, 0)
        for place in outstanding.indices {
            guard let index = outstanding[place].index else { continue }
            if index <= committed {
                lastCommit = outstanding[place].quorumTicks
                lead = max(lead, ticks - outstanding[place].orderedAt.tick - outstanding[place].uncommittedTicks)
            } else {
                outstanding[place].uncommittedTicks += 1
                if isQuorumWriting { outstanding[place].diskTicks += 1 }
                nextCommit = max(nextCommit, outstanding[place].quorumTicks)
            }
        }
        let quorumTicks = max(lastCommit, nextCommit) + 1
        if min(lead, silence) >= max(electionTicks, Self.outpacedFactor * quorumTicks) { isOutpaced = true }
        return hasFailed || !outstanding.isEmpty || ticks <= election.until
    }
}
