internal import Synchronization

/// The newest revision that a client has seen: nothing older is shown to it.
final class RevisionFloor: Sendable {
    /// How often each endpoint is asked, as in etcd's own client: other calls take turns, too, and members catch up meanwhile.
    static let rounds = 5

    private let revision = Mutex(0)

    var value: Int { revision.withLock { $0 } }

    func raise(to seen: Int) { revision.withLock { $0 = max($0, seen) } }
}

extension Etcd {
    /// All members that were asked are behind what the client has seen already.
    public struct StaleAnswerError: Error, Hashable, Sendable, CustomStringConvertible {
        public var description: String { "the members that answer are behind what this client has read before" }
    }
}

extension Etcd {
    /// The same client, whose reads never go back in time: a serializable read that finds a member behind what was read before asks
    /// the next one, and throws ``StaleAnswerError`` when all are.
    public func ordered() -> Etcd {
        var copy = self
        copy.floor = floor ?? RevisionFloor()
        return copy
    }

    /// What `ask` finds on the first member that is not behind.
    func inOrder<Answer>(_ header: KeyPath<Answer, ResponseHeader>, _ ask: () async throws -> Answer) async throws
        -> Answer
    {
        guard let floor else { return try await ask() }
        // Reads that run at the same time have no order: only what was seen before this one began counts.
        let least = floor.value
        var pause = Backoff(longest: Etcd.longestPause)
        for round in 0..<RevisionFloor.rounds {
            if round > 0 { try await backOff(&pause) }
            // Calls go to the endpoints in turn.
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
