import NIOCore
import Synchronization

/// An event in a channel's pipeline: the client's certificate has been revoked. The protocol's handler may tell the
/// client why before the channel is closed.
public struct CertificateRevoked: Sendable {
    /// The same text as when a new connection is refused.
    public var reason: String
}

/// The connections of a listener with the serial numbers of their certificates, so that a connection can be closed when
/// its certificate is revoked.
final class CertifiedConnections: Sendable {
    private struct State {
        var connections: [ObjectIdentifier: (channel: any Channel, serial: [UInt8])] = [:]
        /// The list that all connections have been checked against.
        var checked: RevocationList?
    }

    /// How long the protocol's handler has before the channel is closed.
    private static let grace = TimeAmount.seconds(1)

    private let state = Mutex(State())

    /// Tracks `channel` until it is closed.
    func add(_ channel: any Channel, serial: ArraySlice<UInt8>) {
        let id = ObjectIdentifier(channel)
        state.withLock { state in
            state.connections[id] = (channel, Array(serial))
            // The list may have changed since this connection was checked against it.
            state.checked = nil
        }
        channel.closeFuture.whenComplete { [self] _ in state.withLock { $0.connections[id] = nil } }
    }

    /// Ends the connections whose certificates are in `revocations`.
    func end(_ revocations: RevocationList?) {
        let ended = state.withLock { state -> [(channel: any Channel, serial: [UInt8])] in
            guard let revocations, revocations != state.checked else { return [] }
            state.checked = revocations
            return state.connections.values.filter { revocations.contains($0.serial[...]) }
        }
        for (channel, serial) in ended {
            let reason = ChainVerifier.Refusal.revoked(serial[...]).description
            channel.eventLoop.execute {
                channel.pipeline.fireUserInboundEventTriggered(CertificateRevoked(reason: reason))
                channel.eventLoop.scheduleTask(in: Self.grace) { channel.close(promise: nil) }
            }
        }
    }
}
