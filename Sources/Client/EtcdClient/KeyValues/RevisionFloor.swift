internal import Synchronization

/// The highest revision that a client has seen; its reads return nothing older.
final class RevisionFloor: Sendable {
    /// How often each endpoint is tried, as in etcd's own client: other calls also advance the round-robin, and members
    /// catch up meanwhile.
    static let rounds = 5

    private let revision = Mutex(0)

    var value: Int { revision.withLock { $0 } }

    func raise(to seen: Int) { revision.withLock { $0 = max($0, seen) } }
}

extension Etcd {
    /// Every member that was tried is behind a revision that the client has already seen.
    public struct StaleAnswerError: Error, Hashable, Sendable, CustomStringConvertible {
        public var description: String {
            "every member that responded is behind a revision that this client has already read"
        }
    }
}

extension Etcd {
    /// The same client, with monotonic reads: a serializable read that finds a member behind an earlier read tries the
    /// next member, and throws ``StaleAnswerError`` if all are behind.
    public func ordered() -> Etcd {
        var copy = self
        copy.floor = floor ?? RevisionFloor()
        return copy
    }

    /// The result of `ask` on the first member that is not behind.
    func inOrder<Answer>(_ header: KeyPath<Answer, ResponseHeader>, _ ask: () async throws -> Answer) async throws
        -> Answer
    {
        guard let floor else { return try await ask() }
        // Concurrent reads are unordered: only what was seen before this one began counts.
        let least = floor.value
        var pause = Backoff(longest: Etcd.maximumPause)
        for round in 0..<RevisionFloor.rounds {
            if round > 0 { try await backOff(&pause) }
            // Calls rotate over the endpoints.
            for _ in engine.configuration.endpoints {
                let answer = try await ask()
                let revision = answer[keyPath: header].revision
                guard revision >= least else { continue }
                floor.raise(to: revision)
                return answer
            }
        }
        throw StaleAnswerError()
    }
}
