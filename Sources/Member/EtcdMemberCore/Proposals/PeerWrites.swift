import EtcdRaftMessages

/// Times the log writes of the peer that this member's proposals wait for: the leader, or the follower that completes its quorum.
///
/// A member of etcd sends nothing while it syncs, and ours mark the heartbeat responses that they send meanwhile. A long or thin link
/// only delays the others, so a gap between them is a write. It counts ticks, of which a process that was paused has missed none.
struct PeerWrites {
    private struct Peer {
        var id: UInt64
        var heardAt: Int
        /// The gaps that ended then and in the tick before: what a write has held up may arrive in two ticks.
        var gaps: (last: Int, before: Int)?
    }

    private var peers: [Peer] = []
    private var awaited: UInt64?
    /// The ticks that its last write took, and whether that is news.
    private var lastWrite = 0
    private var isNew = false
    /// The ticks for which the silence of that peer may be its next write.
    private(set) var plausibleWrite = 0
    private var newsAt = Int.min
    /// The tick at which the leader or the term last changed.
    private let start: Int

    init(start: Int = 0) { self.start = start }

    /// The vote of `voter` has made this member the leader. Its first append will take that voter about as long as the election has.
    mutating func elected(by voter: UInt64, tick: Int) {
        let election = tick - start
        self = PeerWrites(start: tick)
        (peers, awaited, plausibleWrite) = ([Peer(id: voter, heardAt: tick)], voter, election)
    }

    /// Raft does not use this field of a heartbeat response, here or in etcd.
    static func markAsWriting(_ heartbeatResponse: inout Message) { heartbeatResponse.rejectHint = 1 }
    static func isMarkedAsWriting(_ message: Message) -> Bool {
        message.type == .heartbeatResponse && message.rejectHint != 0
    }

    /// A voter has sent `message`. `wasAwaited` if proposals have advanced by it.
    mutating func heard(_ message: Message, wasAwaited: Bool, tick: Int) {
        guard message.type != .propose, message.type != .readIndex,
            !Self.isMarkedAsWriting(message)
        else { return }
        guard let place = peers.firstIndex(where: { $0.id == message.from }) else {
            return peers.append(Peer(id: message.from, heardAt: tick))
        }
        if tick > peers[place].heardAt {
            let gap = tick - peers[place].heardAt - 1
            peers[place] = Peer(
                id: message.from, heardAt: tick, gaps: (gap, gap > 0 ? 0 : peers[place].gaps?.last ?? 0))
        }
        guard wasAwaited else { return }
        awaited = message.from
        guard let gap = peers[place].gaps.map(max) else { return }
        (lastWrite, plausibleWrite) = (gap, DiskWatchdog.outpacedFactor * gap)
        // One hiccup of several peers must not look like one slow write after another.
        if tick - gap > newsAt { (isNew, newsAt) = (true, tick) }
    }

    /// The ticks that the last write took, once.
    mutating func takeLastWrite() -> Int? { exchange(&isNew, with: false) ? lastWrite : nil }

    /// How many voters have shown since `tick` began that they are not held up by a write.
    func freeVoters(tick: Int) -> Int { peers.count { $0.heardAt == tick } }

    /// Whether enough of `voters` for a quorum with this member have shown that since `tick`, or the leader is newer than that.
    func isQuorumHeard(of voters: Int, since tick: Int) -> Bool {
        start >= tick || 1 + peers.count { $0.heardAt >= tick } > voters / 2
    }

    /// The ticks that the present one has taken so far.
    func presentWrite(tick: Int) -> Int { peers.first { $0.id == awaited }.map { max(0, tick - $0.heardAt - 1) } ?? 0 }
}
