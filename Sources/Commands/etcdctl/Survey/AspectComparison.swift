import EtcdMessages

/// What attempts to compare one aspect of the members' stores have shown.
struct AspectComparison {
    /// A member that is compacting can report another hash for a moment, so a difference counts when it is seen this often.
    static let confirmations = 3
    /// A compaction spoils one attempt or two.
    static let maximumAttempts = 8

    /// The members of the deciding attempt that are equal, the largest group first.
    private(set) var groups: [[UInt64]] = []
    /// That of the hashes.
    private(set) var revision = 0
    /// The members that could not be compared, and why.
    private(set) var missing: [UInt64: String] = [:]
    /// Whether another attempt would be of no use.
    private(set) var isSettled = false

    init(hashes attempts: [[UInt64: Observed<StoreHash>]]) {
        var differences = 0
        for attempt in attempts where !isSettled {
            let hashes = attempt.compactMapValues(\.value)
            // Hashes say something of each other only if they cover the same revisions.
            let spans = Dictionary(grouping: hashes) { [$0.value.revision, $0.value.compactRevision] }
            let comparable =
                spans.sorted { $1.key.lexicographicallyPrecedes($0.key) }
                .max { $0.value.count < $1.value.count }?.value ?? []
            let found = Self.groups(comparable.map { ($0.key, $0.value.hash) })
            if found.count > 1 { differences += 1 }
            let isConfirmed = found.count > 1 && differences >= Self.confirmations
            let isShown = isConfirmed || (found.count == 1 && comparable.count > 1)
            groups = isShown ? found : []
            revision = comparable.first?.value.revision ?? 0
            missing = attempt.filter { id, _ in !groups.joined().contains(id) }.mapValues {
                $0.failure?.reason ?? "no hash of the same revisions to compare with; is a compaction under way?"
            }
            let mayChange = attempt.values.contains { Self.passing.contains($0.failure?.reason ?? "") }
            isSettled = isConfirmed || (found.count <= 1 && spans.count <= 1 && !mayChange)
        }
        isSettled = isSettled || attempts.count >= Self.maximumAttempts
    }

    /// Lists are not of one moment, so only items count that some member lacks in one attempt after the other.
    init(lists attempts: [[UInt64: Observed<Set<String>>]]) {
        var (asked, disputed, differences) = (Set<UInt64>(), Set<String>(), 0)
        for attempt in attempts where !isSettled {
            let lists = attempt.compactMapValues(\.value)
            let uneven = lists.values.reduce(Set<String>()) { $0.union($1) }.filter { item in
                lists.values.contains { !$0.contains(item) }
            }
            let goesOn = asked == Set(lists.keys)
            (disputed, differences) = goesOn ? (disputed.intersection(uneven), differences + 1) : (uneven, 1)
            asked = Set(lists.keys)
            isSettled = disputed.isEmpty || differences >= Self.confirmations
            let found = Self.groups(lists.map { ($0.key, $0.value.intersection(disputed)) })
            groups = isSettled && lists.count > 1 ? found : []
            let reason = lists.count > 1 ? "a difference could not be confirmed" : "no other member tells"
            missing = attempt.filter { id, _ in !groups.joined().contains(id) }.mapValues {
                $0.failure?.reason ?? reason
            }
        }
        isSettled = isSettled || attempts.count >= Self.maximumAttempts
    }

    var isDifferent: Bool { groups.count > 1 }

    /// The place of a member's group; nil if it was not compared.
    func group(of member: UInt64) -> Int? { groups.firstIndex { $0.contains(member) } }

    private static func groups(_ values: [(UInt64, some Hashable)]) -> [[UInt64]] {
        Dictionary(grouping: values, by: \.1).values.map { $0.map(\.0).sorted() }
            .sorted { ($1.count, $0[0]) < ($0.count, $1[0]) }
    }

    private static let passing = [EtcdError.compacted.message, EtcdError.futureRevision.message]
}

extension ClusterFacts {
    func comparison(of aspect: StoreAspect) -> AspectComparison {
        aspect == .keys ? AspectComparison(hashes: hashes) : AspectComparison(lists: lists[aspect] ?? [])
    }
}
