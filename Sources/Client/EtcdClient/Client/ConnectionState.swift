internal import Synchronization

extension Etcd {
    /// Whether a client can reach its cluster, in the terms of gRPC's connectivity states.
    public enum ConnectionState: Hashable, Sendable {
        /// Nothing has needed a connection yet.
        case idle
        /// No endpoint is ready, and not all have failed.
        case connecting
        /// A member is reachable. It may have no leader.
        case ready
        /// Every endpoint has failed, and the client keeps retrying. Calls wait meanwhile, up to their timeouts.
        case transientFailure(reason: String)
        /// The client is closed.
        case closed
    }

    /// The current connection state.
    public var connectionState: ConnectionState { engine.states.current }

    /// The current state, then each change until the client is closed. Slow consumers skip to the latest.
    public var connectionStates: AsyncStream<ConnectionState> { engine.states.changes }
}

/// An engine's connection state, readable from any thread.
final class ConnectionStates: Sendable {
    private struct Shared {
        var state = Etcd.ConnectionState.idle
        var readers: [Int: AsyncStream<Etcd.ConnectionState>.Continuation] = [:]
        var nextReader = 0
    }

    private let shared = Mutex(Shared())

    var current: Etcd.ConnectionState { shared.withLock { $0.state } }

    var changes: AsyncStream<Etcd.ConnectionState> {
        let (stream, reader) = AsyncStream.makeStream(
            of: Etcd.ConnectionState.self, bufferingPolicy: .bufferingNewest(1))
        let number: Int? = shared.withLock { shared in
            reader.yield(shared.state)
            guard shared.state != .closed else { return nil }
            shared.nextReader += 1
            shared.readers[shared.nextReader] = reader
            return shared.nextReader
        }
        guard let number else {
            reader.finish()
            return stream
        }
        reader.onTermination = { [weak self] _ in _ = self?.shared.withLock { $0.readers.removeValue(forKey: number) } }
        return stream
    }

    func set(_ state: Etcd.ConnectionState) {
        let readers: [AsyncStream<Etcd.ConnectionState>.Continuation] = shared.withLock { shared in
            guard shared.state != state, shared.state != .closed else { return [] }
            shared.state = state
            return Array(shared.readers.values)
        }
        for reader in readers {
            reader.yield(state)
            if state == .closed { reader.finish() }
        }
    }
}
