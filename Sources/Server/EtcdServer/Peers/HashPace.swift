/// When a hash that nobody waits for rests. At full speed it would keep a core and the disk from requests for as long as it
/// takes to read the store. Times are in nanoseconds.
struct HashPace {
    /// The work between two rests: less than a request notices.
    private static let stint: Int64 = 500_000
    /// A rest is as long as the work before it, since the hash pins pages that the compaction has freed. One that is longer than
    /// this would keep a stop or a question waiting.
    private static let longestRest: Int64 = 10_000_000

    private var workingSince: Int64

    init(startingAt now: Int64) { workingSince = now }

    /// How long to rest now; 0 to go on.
    mutating func rest(at now: Int64) -> Int64 {
        guard now - workingSince >= Self.stint else { return 0 }
        let rest = min(now - workingSince, Self.longestRest)
        workingSince = now + rest
        return rest
    }
}
