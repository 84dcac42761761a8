import EtcdSockets
import NIOCore
import NIOPosix
import Testing

@Test func aLookupMayOutlastTheConnectTimeoutAndAddressesTakeTurns() async throws {
    let loop = MultiThreadedEventLoopGroup.singleton.next()
    var servers: [any Channel] = []
    defer { for server in servers { server.close(promise: nil) } }
    for _ in 0..<2 { servers.append(try await ServerBootstrap(group: loop).bind(host: "127.0.0.1", port: 0).get()) }
    // Not every machine has IPv6.
    if let other = try? await ServerBootstrap(group: loop).bind(host: "::1", port: 0).get() { servers.append(other) }
    let addresses = servers.compactMap(\.localAddress)
    let lookup = loop.scheduleTask(in: .seconds(4)) { addresses }.futureResult
    let names = HostNames(loop: loop) { _, _ in Result { try lookup.wait() } }
    var reached: Set<SocketAddress?> = []
    // A busy machine may try the next address before the first has accepted.
    for round in 0..<10 * servers.count * servers.count {
        // Connections to other names must not use up the store's turns.
        let host = round % servers.count == 0 ? "store" : "other"
        let channel = try await loop.flatSubmit {
            names.connectAfterLookup(ClientBootstrap(group: loop).connectTimeout(.seconds(3)), host: host, port: 1)
        }.get()
        if host == "store" { reached.insert(channel.remoteAddress) }
        try await channel.close()
    }
    #expect(reached == Set(addresses.map(Optional.some)))
    for address in addresses.reversed() {
        let attempted = loop.makePromise(of: SocketAddress.self)
        _ = try? await loop.flatSubmit {
            let bootstrap = ClientBootstrap(group: loop).channelInitializer {
                $0.pipeline.addHandler(FirstAttempt(attempted))
            }
            return names.connectAfterLookup(bootstrap, host: "store", port: 1, healthy: address)
        }.get()
        #expect(try await attempted.futureResult.get() == address)
    }
}

private final class FirstAttempt: ChannelOutboundHandler, Sendable {
    typealias OutboundIn = Never

    private let attempted: EventLoopPromise<SocketAddress>

    init(_ attempted: EventLoopPromise<SocketAddress>) { self.attempted = attempted }

    func connect(context: ChannelHandlerContext, to address: SocketAddress, promise: EventLoopPromise<Void>?) {
        attempted.succeed(address)
        promise?.fail(ChannelError.operationUnsupported)
    }
}
