import EtcdInvariants

/// What a leader or candidate knows about the members: the configuration, their progress and their votes.
struct ProgressTracker {
    private(set) var configuration = MembershipConfiguration()
    /// In the order of ``ids``. So few are found sooner by a search than by a hash.
    private var members: [Progress] = []
    /// The members in ascending order, the order in which they are visited.
    private(set) var ids: [UInt64] = []
    private var votes: [UInt64: Bool] = [:]
    let maximumInflightMessages: Int
    let maximumInflightBytes: UInt64

    init(maximumInflightMessages: Int, maximumInflightBytes: UInt64) {
        self.maximumInflightMessages = maximumInflightMessages
        self.maximumInflightBytes = maximumInflightBytes
    }

    /// An empty window of the configured size.
    func makeInflights() -> Inflights {
        Inflights(capacity: maximumInflightMessages, maximumBytes: maximumInflightBytes)
    }

    subscript(id: UInt64) -> Progress? { ids.firstIndex(of: id).map { members[$0] } }

    var progress: [UInt64: Progress] { Dictionary(uniqueKeysWithValues: zip(ids, members)) }

    /// Changes the progress of `id`, which must be a member.
    mutating func update<Result>(_ id: UInt64, _ change: (inout Progress) -> Result) -> Result {
        guard let position = ids.firstIndex(of: id) else {
            invariantFailure("no progress of member \(id) to change")
        }
        return change(&members[position])
    }

    /// Starts over with `configuration` and `progress`, which belong together.
    mutating func replace(configuration: MembershipConfiguration, progress: [UInt64: Progress]) {
        self.configuration = configuration
        ids = progress.keys.sorted()
        members = ids.compactMap { progress[$0] }
    }

    /// Forgets what was known about the members' logs; they are probed from `next`.
    mutating func resetProgress(next: UInt64, own: UInt64) {
        for id in ids {
            let inflights = makeInflights()
            update(id) {
                $0 = Progress(
                    match: id == own ? next - 1 : 0, next: next, inflights: inflights, isLearner: $0.isLearner)
            }
        }
    }

    /// The highest index that a quorum has.
    var committed: UInt64 { configuration.voters.committedIndex { self[$0]?.match ?? 0 } }

    /// Whether a quorum has been heard from since the last check.
    var quorumIsActive: Bool {
        configuration.voters.voteResult { self[$0]?.recentlyActive ?? false } == .won
    }

    /// Marks all members except `own` as not heard from.
    mutating func markInactive(except own: UInt64) {
        for id in ids where id != own { update(id) { $0.recentlyActive = false } }
    }

    mutating func resetVotes() { votes.removeAll(keepingCapacity: true) }

    /// Records a vote. Only a member's first vote counts.
    mutating func recordVote(_ id: UInt64, granted: Bool) {
        if votes[id] == nil { votes[id] = granted }
    }

    var supporters: Set<UInt64> { Set(votes.filter(\.value).keys) }

    /// The state of the election, with the numbers of votes for and against.
    func tallyVotes() -> (granted: Int, rejected: Int, result: VoteResult) {
        var granted = 0
        var rejected = 0
        for id in ids where self[id]?.isLearner == false {
            switch votes[id] {
            case true?: granted += 1
            case false?: rejected += 1
            case nil: break
            }
        }
        return (granted, rejected, configuration.voters.voteResult { votes[$0] })
    }
}
