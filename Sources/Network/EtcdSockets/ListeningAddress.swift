import EtcdResolver
import NIOCore
import NIOPosix

extension SocketAddress {
    /// Where a server listens that is given `host`. NIO's `bind(host:port:)` would ask the C library, which may choose another.
    package static func listening(host: String, port: Int) async throws -> SocketAddress {
        do {
            let address = try await NameService.result { try NameService.listeningAddress(of: host) }
            return try SocketAddress(ipAddress: address.description, port: port)
        } catch {
            throw HostNames.Refused(description: "lookup \(host): \(error)")
        }
    }
}

extension ServerBootstrap {
    /// Listens as Go does: at one address of a name, or at all of both families.
    package func serve(host: String, port: Int) async throws -> any Channel {
        if ["", "0.0.0.0", "::"].contains(host), let descriptor = try BothFamilies.bind(port: port) {
            return try await withBoundSocket(descriptor).get()
        }
        return try await bind(to: .listening(host: host, port: port)).get()
    }
}
