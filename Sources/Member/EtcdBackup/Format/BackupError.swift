/// What is wrong with a backup, as opposed to its store, whose failures are `ObjectStoreError`s.
package enum BackupError: Error, Equatable, Sendable, CustomStringConvertible {
    case missing(String)
    case damaged(String, reason: String)
    /// Replaying an entry had another result than in the cluster.
    case diverged(index: UInt64, reason: String)
    /// What was asked cannot be done; the text says what can.
    case refused(String)

    package var description: String {
        switch self {
        case .missing(let name): "\(name) is missing"
        case .damaged(let name, let reason): "\(name) cannot be used: \(reason)"
        case .diverged(let index, let reason):
            "entry \(index) is replayed differently than the cluster applied it: \(reason); if the member that wrote it "
                + "was damaged, restore with --skip-hash-check"
        case .refused(let text): text
        }
    }
}
