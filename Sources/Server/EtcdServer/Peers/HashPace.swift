/// Throttles background hashing. At full speed it would take a core away from requests for as long as it
/// takes to walk the index. Times are in nanoseconds.
struct HashPace {
    /// The work between two pauses: too short for a request to notice.
    private static let workSlice: Int64 = 500_000
    /// A pause lasts only as long as the work before it, since the hash pins memory that the compaction has freed. A
    /// pause longer than this would delay a shutdown or a request.
    private static let maximumRest: Int64 = 10_000_000

    private var workingSince: Int64

    init(startingAt now: Int64) { workingSince = now }

    /// How long to pause now; 0 to continue.
    mutating func rest(at now: Int64) -> Int64 {
        guard now - workingSince >= Self.workSlice else { return 0 }
        let rest = min(now - workingSince, Self.maximumRest)
        workingSince = now + rest
        return rest
    }
}
