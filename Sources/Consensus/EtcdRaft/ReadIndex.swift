import EtcdRaftMessages

/// The response to a linearizable read: once the state machine has applied `index`, it may serve the request.
public struct ReadState: Equatable, Sendable {
    public var index: UInt64
    /// The bytes that the request was made with.
    public var context: [UInt8]

    /// A response to the request `context`.
    public init(index: UInt64, context: [UInt8]) {
        self.index = index
        self.context = context
    }
}

/// A linearizable read that waits for the leader to be confirmed.
struct ReadRequest {
    /// The member that asked, or 0 for the owner of this one.
    var from: UInt64
    var context: [UInt8]
}

/// The reads of a leader that wait for a quorum to confirm it (Raft thesis, section 6.4).
///
/// Each round of heartbeats carries a number of its own, made here and never by a client, which members send back. A
/// member's response to a round proves that it followed this leader after the round began, and so confirms every read
/// that arrived before the round. A response to an earlier round confirms no later read, however late it arrives.
struct PendingReads {
    private struct Waiting {
        var request: ReadRequest
        /// The commit index when the read arrived.
        var index: UInt64
        /// The first round that began after the read arrived.
        var round: UInt64
    }

    private var waiting: [Waiting] = []
    /// Reads before the leader's first commit, when it does not know yet what is committed (Raft paper, section 8).
    private var beforeFirstCommit: [ReadRequest] = []
    private(set) var round: UInt64 = 0
    /// Whether the next heartbeats are a round even if no read waits.
    var wantsRound = false
    private var acknowledged: [UInt64: UInt64] = [:]

    /// Whether reads wait for the responses to a round that has begun. Those that arrive meanwhile share the next one.
    var isRoundUnderWay: Bool { waiting.first.map { $0.round <= round } ?? false }
    /// Whether reads wait for a round that has yet to begin.
    var awaitsRound: Bool { waiting.last.map { $0.round > round } ?? false }

    var hasPostponed: Bool { !beforeFirstCommit.isEmpty }
    var count: Int { waiting.count + beforeFirstCommit.count }

    mutating func postpone(_ request: ReadRequest) { beforeFirstCommit.append(request) }

    mutating func takePostponed() -> [ReadRequest] {
        defer { beforeFirstCommit = [] }
        return beforeFirstCommit
    }

    /// Records a read that the next round is to confirm.
    mutating func add(_ request: ReadRequest, index: UInt64) {
        waiting.append(Waiting(request: request, index: index, round: round + 1))
    }

    /// The context for a new round of heartbeats; empty if nothing waits for one.
    mutating func beginRound() -> [UInt8] {
        guard exchange(&wantsRound, with: false) || !waiting.isEmpty else { return [] }
        round += 1
        return withUnsafeBytes(of: round.bigEndian) { Array($0) }
    }

    /// Records that `member` answered the round with `context`.
    mutating func acknowledge(_ member: UInt64, context: [UInt8]) {
        guard context.count == MemoryLayout<UInt64>.size else { return }
        let answered = context.reduce(UInt64(0)) { $0 << 8 | UInt64($1) }
        guard answered <= round else { return }
        acknowledged[member] = max(acknowledged[member] ?? 0, answered)
    }

    /// The last round that a quorum of `voters` has answered. This leader, `own`, need not be a voter.
    func confirmedRound(own: UInt64, voters: JointQuorum) -> UInt64 {
        voters.committedIndex { $0 == own ? round : acknowledged[$0] ?? 0 }
    }

    /// The reads that `voters` have confirmed, with their indexes.
    mutating func takeConfirmed(own: UInt64, voters: JointQuorum) -> [(request: ReadRequest, index: UInt64)] {
        let confirmed = confirmedRound(own: own, voters: voters)
        let number = waiting.prefix { $0.round <= confirmed }.count
        defer { waiting.removeFirst(number) }
        return waiting.prefix(number).map { ($0.request, $0.index) }
    }
}
