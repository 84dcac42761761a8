package import EtcdRPCClient
package import NIOCore

/// The client's handle to a member in this process.
package final class InProcessMember: Hashable, Sendable {
    package let name: String
    private let connecting:
        @Sendable (
            _ loop: any EventLoop, _ connected: @escaping (any CallConnection) -> Void, _ lost: @escaping () -> Void
        ) -> Void

    /// A member that `connect` connects to. It calls back on the given event loop when the member is serving, and when
    /// it has stopped.
    package init(
        name: String,
        connect:
            @escaping @Sendable (
                _ loop: any EventLoop, _ connected: @escaping (any CallConnection) -> Void, _ lost: @escaping () -> Void
            ) -> Void
    ) {
        self.name = name
        connecting = connect
    }

    func connect(
        on loop: any EventLoop, _ connected: @escaping (any CallConnection) -> Void, lost: @escaping () -> Void
    ) {
        connecting(loop, connected, lost)
    }

    package static func == (one: InProcessMember, other: InProcessMember) -> Bool { one === other }
    package func hash(into hasher: inout Hasher) { hasher.combine(ObjectIdentifier(self)) }
}
