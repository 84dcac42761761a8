/// Which endpoint the next connection goes to: by the priorities and weights of the DNS's records, else in turn. Those that did not
/// answer are left out until they do, or until there is no other.
struct EndpointChoice {
    /// One endpoint, as a record of the DNS describes it.
    struct Place: Equatable {
        var priority = 0
        var weight = 0
    }

    private let places: [Place]
    private(set) var isActive: [Bool]
    private var turn = 0

    init(_ places: [Place]) {
        self.places = places
        isActive = Array(repeating: true, count: places.count)
    }

    mutating func setActive(_ endpoint: Int, _ value: Bool) { isActive[endpoint] = value }

    /// The endpoint to try next for a connection that `tried` have refused; nil when there is no other.
    /// - Parameter random: a number below the one it is given.
    mutating func next(after tried: [Int], random: (Int) -> Int) -> Int? {
        let left = places.indices.filter { !tried.contains($0) }
        let active = left.filter { isActive[$0] }
        // One that was away may be back: it is asked before the client is turned away.
        let candidates = active.isEmpty ? left : active
        guard let best = candidates.map({ places[$0].priority }).min() else { return nil }
        let equals = candidates.filter { places[$0].priority == best }
        let total = equals.reduce(0) { $0 + places[$1].weight }
        // Beside endpoints with a weight, those without have a very small share (RFC 2782).
        if total > 0, random(100) > 0 || !equals.contains(where: { places[$0].weight == 0 }) {
            var left = random(total)
            for endpoint in equals {
                left -= places[endpoint].weight
                if left < 0 { return endpoint }
            }
        }
        let unweighted = equals.filter { places[$0].weight == 0 }
        defer { turn += 1 }
        return unweighted.isEmpty ? equals.first : unweighted[turn % unweighted.count]
    }
}
