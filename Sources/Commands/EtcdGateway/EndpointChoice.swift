/// Picks the endpoint for the next connection: by SRV priority and weight, else round-robin. Failed endpoints are
/// skipped until they recover, or until no other is left.
struct EndpointChoice {
    /// An endpoint's SRV priority and weight.
    struct Rank: Equatable {
        var priority = 0
        var weight = 0
    }

    private let ranks: [Rank]
    private(set) var isActive: [Bool]
    private var turn = 0

    init(_ ranks: [Rank]) {
        self.ranks = ranks
        isActive = Array(repeating: true, count: ranks.count)
    }

    mutating func setActive(_ endpoint: Int, _ value: Bool) { isActive[endpoint] = value }

    /// The next endpoint to try after those in `tried` failed; nil if none is left.
    /// - Parameter random: returns a random number below its argument.
    mutating func next(after tried: [Int], random: (Int) -> Int) -> Int? {
        let left = ranks.indices.filter { !tried.contains($0) }
        let active = left.filter { isActive[$0] }
        // An inactive endpoint may have recovered: try it before rejecting the client.
        let candidates = active.isEmpty ? left : active
        guard let best = candidates.map({ ranks[$0].priority }).min() else { return nil }
        let equals = candidates.filter { ranks[$0].priority == best }
        let total = equals.reduce(0) { $0 + ranks[$1].weight }
        // Next to weighted endpoints, those of weight 0 get a very small share (RFC 2782).
        if total > 0, random(100) > 0 || !equals.contains(where: { ranks[$0].weight == 0 }) {
            var left = random(total)
            for endpoint in equals {
                left -= ranks[endpoint].weight
                if left < 0 { return endpoint }
            }
        }
        let unweighted = equals.filter { ranks[$0].weight == 0 }
        defer { turn += 1 }
        return unweighted.isEmpty ? equals.first : unweighted[turn % unweighted.count]
    }
}
