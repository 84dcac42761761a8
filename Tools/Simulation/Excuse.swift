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

    /// In how many runs it may be needed: its rate, and three standard deviations for the luck of the seeds.
    package func limit(runs: Int, misapplications: Int) -> Int {
        let expected =
            switch self {
            case .majorityLost: Double(runs) / 1_000
            // Snapshots are frequent here, so many a member applies wrongly just before or after one.
            case .decisionNeeded: Double(misapplications) / 22
            case .wrongSnapshotDropped: Double(misapplications) / 100
            }
        return Int(expected + 3 * max(1, expected.squareRoot()))
    }
}
