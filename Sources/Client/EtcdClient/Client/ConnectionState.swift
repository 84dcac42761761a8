internal import Synchronization

extension Etcd {
    /// Whether a client can reach its cluster, in the terms of gRPC's connectivity states.
    public enum ConnectionState: Hashable, Sendable {
        /// Nothing has needed a connection yet.
        case idle
        /// No endpoint is ready, and not all have failed.
        case connecting
        /// A member answers. It need not have a leader.
        case ready
        /// Every endpoint has failed, and the client goes on trying. Calls wait meanwhile, as long as their timeouts allow.
        case transientFailure(reason: String)
        /// The client is closed.
        case closed
    }

    /// The state at the moment.
    public var connectionState: ConnectionState { engine.states.current }

    /// The present state, and then each later one until the client is closed. A slow reader gets the newest.
    public var connectionStates: AsyncStream<ConnectionState> { engine.states.changes }
}

/// The state of an engine's connections, for any thread.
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
