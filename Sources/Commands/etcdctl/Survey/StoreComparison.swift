/// Which members' stores are shown to differ, and which are shown to be equal.
struct StoreComparison {
    private let aspects: [StoreAspect: AspectComparison]
    /// In what members differ.
    let differences: [StoreAspect]
    /// The members between which no difference is known, the largest side first. Empty if none differ.
    let sides: [[UInt64]]

    init(_ facts: ClusterFacts) {
        let aspects = Dictionary(uniqueKeysWithValues: StoreAspect.allCases.map { ($0, facts.comparison(of: $0)) })
        differences = StoreAspect.allCases.filter { aspects[$0]?.isDifferent == true }
        let differing = differences.compactMap { aspects[$0] }
        func places(_ member: UInt64) -> [Int?] { differing.map { $0.group(of: member) } }
        func differ(_ one: UInt64, _ other: UInt64) -> Bool {
            zip(places(one), places(other)).contains { $0 != nil && $1 != nil && $0 != $1 }
        }
        // Those of which least is known come last, so that they found no side.
        func rank(_ member: UInt64) -> (Int, UInt64) { (places(member).count { $0 == nil }, member) }
        var sides: [[UInt64]] = []
        for member in Set(differing.flatMap { $0.groups.joined() }).sorted(by: { rank($0) < rank($1) }) {
            if let side = sides.firstIndex(where: { !$0.contains { differ($0, member) } }) {
                sides[side].append(member)
            } else {
                sides.append([member])
            }
        }
        self.sides = sides.sorted { ($1.count, $0[0]) < ($0.count, $1[0]) }
        self.aspects = aspects
    }

    subscript(aspect: StoreAspect) -> AspectComparison { aspects[aspect] ?? AspectComparison(lists: []) }

    /// Whether all of `members` were compared with each other in everything, and are equal.
    func areEqual(_ members: [UInt64]) -> Bool {
        aspects.values.allSatisfy { $0.groups.contains { Set(members).isSubset(of: $0) } }
    }
}
