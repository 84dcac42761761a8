/// What a check lets pass. An excuse that is common hides a fault, so each has a limit.
package enum Excuse: CaseIterable, Sendable {
    case majorityLost, decisionNeeded, wrongSnapshotDropped

    var kind: Recorder.Kind {
        switch self {
        case .majorityLost: .majorityLost
        case .decisionNeeded: .decisionNeeded
        case .wrongSnapshotDropped: .wrongSnapshotDropped
        }
    }

    /// In how many runs it may be needed. The constant is for the luck of a few runs.
    package func limit(runs: Int, misapplications: Int) -> Int {
        switch self {
        case .majorityLost: 3 + runs / 1_000
        // Snapshots are frequent here, so many a member applies wrongly just before or after one.
        case .decisionNeeded: 3 + misapplications / 20
        case .wrongSnapshotDropped: 3 + misapplications / 40
        }
    }
}
