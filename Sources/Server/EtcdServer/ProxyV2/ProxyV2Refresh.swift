import EtcdMembership
import EtcdTLS
import Logging
import NIOCore
import NIOHTTP1

/// Asks the cluster for its members again and again, for the router and the cluster file. Confined to the proxy's event loop.
final class ProxyV2Refresh: MemberConnection.Receiver, @unchecked Sendable {
    /// The interval while no endpoint is available, as in etcd.
    private static let hurriedMilliseconds: Int64 = 1000
    /// An interval of zero would keep a core busy.
    private static let leastMilliseconds: Int64 = 10
    /// How long a peer may take once it is connected, whatever the read timeout is: a frozen one must not end the refreshes.
    private static let timeout = PeerQueries.timeout
    /// A list of members is far shorter.
    private static let responseLimit = 1 << 20

    private let file: ProxyV2ClusterFile
    private let router: ProxyV2Router
    private let connections: MemberConnections
    private var peers: [String]
    private var saved: [String]?
    private var lastRun: Int64 = 0
    /// The request in flight.
    private var asked: (promise: EventLoopPromise<[Member]>, connection: MemberConnection)?
    private var body: [UInt8] = []

    init(_ peers: [String], _ file: ProxyV2ClusterFile, _ router: ProxyV2Router, _ connections: MemberConnections) {
        self.peers = peers
        self.file = file
        self.router = router
        self.connections = connections
    }

    /// Refreshes now, and from then on whenever it is due.
    @discardableResult
    func run() -> EventLoopFuture<Void> {
        ask(peers[...]).map { [self] in
            lastRun = Clock.milliseconds
            waitForNext()
        }
    }

    private func waitForNext() {
        let interval = max(Self.leastMilliseconds, router.settings.refreshMilliseconds)
        let left = lastRun + interval - Clock.milliseconds
        connections.loop.scheduleTask(in: .milliseconds(min(left, Self.hurriedMilliseconds))) { [self] in
            if left <= Self.hurriedMilliseconds || router.available.isEmpty { run() } else { waitForNext() }
        }
    }

    /// Takes the list of the first peer that has one. If none has, the endpoints stay as they are.
    private func ask(_ urls: ArraySlice<String>) -> EventLoopFuture<Void> {
        guard let url = urls.first else { return connections.loop.makeSucceededVoidFuture() }
        return members(at: url).map { [self] in take($0) }.flatMapError { [self] error in
            router.logger.warning(
                "failed to get cluster response",
                metadata: ["address": .string("\(url)/members"), "error": .string(ConnectionFailure.text(error))])
            return ask(urls.dropFirst())
        }
    }

    private func members(at url: String) -> EventLoopFuture<[Member]> {
        connections.open(url).flatMap { [self] connection in
            let promise = connections.loop.makePromise(of: [Member].self)
            (asked, body) = ((promise, connection), [])
            let timer = connections.loop.scheduleTask(in: Self.timeout) { connection.fail("i/o timeout") }
            connection.send(HTTPRequestHead(version: .http1_1, method: .GET, uri: "/members"), body: [], for: self)
            return promise.futureResult.always { _ in timer.cancel() }
        }
    }

    private func take(_ members: [Member]) {
        router.replaceEndpoints(members.flatMap(\.clientURLs))
        let urls = members.flatMap(\.peerURLs).sorted()
        if urls != peers {
            router.logger.info(
                "proxy updated peer URLs",
                metadata: ["from": .array(peers.map { .string($0) }), "to": .array(urls.map { .string($0) })])
        }
        peers = urls
        guard saved != urls else { return }
        do {
            // This blocks the event loop, but only when the members have changed.
            try file.write(urls)
            saved = urls
        } catch {
            router.logger.warning("proxy failed to write cluster file", metadata: ["error": .string("\(error)")])
        }
    }

    func began(_ head: HTTPResponseHead) {
        if head.status != .ok { asked?.connection.fail("the response has status \(head.status.code)") }
    }

    func continued(_ chunk: ByteBuffer) {
        body += chunk.readableBytesView
        if body.count > Self.responseLimit { asked?.connection.fail("the response is too long") }
    }

    func finished() {
        guard let members = MemberJSON.members(body), members.contains(where: { !$0.peerURLs.isEmpty }) else {
            return failed("the response is not a list of members")
        }
        asked.take()?.promise.succeed(members)
    }

    func failed(_ reason: String) { asked.take()?.promise.fail(MemberConnection.Failure(description: reason)) }
}
