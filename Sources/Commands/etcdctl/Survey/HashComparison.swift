import EtcdMessages

/// What attempts to compare the members' hashes have shown.
struct HashComparison {
    /// A member that is compacting can report another hash for a moment, so a difference counts when it is seen this often.
    static let confirmations = 3
    /// A compaction spoils one attempt or two.
    static let mostAttempts = 8

    /// The members of the deciding attempt by their hash, the largest group first.
    private(set) var groups: [[UInt64]] = []
    private(set) var revision = 0
    /// The members whose hash could not be compared, and why.
    private(set) var missing: [UInt64: String] = [:]
    /// Whether another attempt would be of no use.
    private(set) var isSettled = false

    init(_ attempts: [[UInt64: Observed<StoreHash>]]) {
        var differences = 0
        for attempt in attempts where !isSettled {
            let hashes = attempt.compactMapValues(\.value)
            // Hashes say something of each other only if they cover the same revisions.
            let spans = Dictionary(grouping: hashes) { [$0.value.revision, $0.value.compactRevision] }
            let comparable =
                spans.sorted { $1.key.lexicographicallyPrecedes($0.key) }
                .max { $0.value.count < $1.value.count }?.value ?? []
            let found = Dictionary(grouping: comparable, by: \.value.hash).values.map { $0.map(\.key).sorted() }
                .sorted { ($1.count, $0[0]) < ($0.count, $1[0]) }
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
        isSettled = isSettled || attempts.count >= Self.mostAttempts
    }

    private static let passing = [EtcdError.compacted.message, EtcdError.futureRevision.message]
}
