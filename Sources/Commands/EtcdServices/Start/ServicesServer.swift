import EtcdDNS
import EtcdMetrics
import EtcdSockets
import Glibc
import Logging
import NIOCore
import NIOHTTP1
import NIOPosix
import Synchronization

/// The directory, and the listeners that answer from it.
final class ServicesServer: Sendable {
    /// For each of DNS over TCP and HTTP. Further connections are closed at once.
    private static let maximumConnections = min(10_000, DescriptorBudget.ofProcess.clients / 2)

    /// Held for one answer, for one page of changes, or to take the lists of an HTTP response.
    let directory: Mutex<Directory>
    let metrics = ServicesMetrics()
    let logger: Logger

    private let zone: Zone
    private let lookups = HostLookups()
    private let turns = Atomic(UInt64.random(in: 0 ... .max))
    /// One loop for each protocol, so that large HTTP responses delay no DNS answer.
    private let streamLoop: any EventLoop
    private let pageLoop: any EventLoop
    private let polls: NIOLoopBoundBox<LongPolls?>
    private let isNoticePending = Atomic(false)

    init(_ directory: Directory, _ zone: Zone, _ logger: Logger) {
        self.directory = Mutex(directory)
        self.zone = zone
        self.logger = logger
        let loops = MultiThreadedEventLoopGroup(numberOfThreads: 2)
        (streamLoop, pageLoop) = (loops.next(), loops.next())
        polls = .makeEmptyBox(eventLoop: pageLoop)
        metrics.observe(self)
    }

    /// Changes the directory, and tells the log and the long polls.
    func change<Result: Sendable>(_ origin: Directory.Origin, _ body: (inout Directory) -> Result) -> Result {
        let (result, before, after) = directory.withLock { directory in
            let before = directory[origin].freshness
            return (body(&directory), before, directory[origin].freshness)
        }
        // The reads that judge a copy's freshness come by every second, so no timer is needed.
        lookups.start(for: self, origin)
        var details: Logger.Metadata = ["cluster": "\(origin)"]
        details["reason"] = after.reason.map { .string($0) }
        if after.state != before.state {
            if after.state == .current {
                logger.info("the services are current", metadata: details)
            } else {
                logger.warning("serving the services as last known", metadata: details)
            }
        } else if after.state == .loading, after.reason != nil, after.reason != before.reason {
            logger.warning("cannot load the services yet", metadata: details)
        }
        if !isNoticePending.exchange(true, ordering: .acquiringAndReleasing) {
            pageLoop.execute { [self] in
                _ = isNoticePending.exchange(false, ordering: .acquiringAndReleasing)
                polls.value?.directoryChanged()
            }
        }
        return result
    }

    /// The response to a DNS message; nil if it gets none.
    func respond(to message: UnsafeRawBufferPointer, over transport: DNSResponse.Transport) -> [UInt8]? {
        guard let query = DNSQuery(message) else { return nil }
        // Not in turn: a resolver asks for A and AAAA, and would always get the same of two instances first.
        let turn = Digest.mixed(turns.wrappingAdd(1, ordering: .relaxed).newValue)
        let response = directory.withLock { zone.respond(to: query, over: transport, from: $0, turn: turn) }
        metrics.count(response)
        return response.finish()
    }

    // MARK: Listeners

    func listenForDNS(on address: SocketAddress) async throws {
        lookups.domain.withLock { $0 = zone.domain }
        let datagrams = try DatagramListener(address)
        try await listen(on: address, streamLoop) { [self] in try $0.addHandler(StreamHandler(self)) }
        guard datagrams.start(self) else { throw IOError(errnoCode: EAGAIN, reason: "cannot create a thread") }
    }

    func listenForHTTP(on address: SocketAddress) async throws {
        try await listen(on: address, pageLoop) { [self] pipeline in
            let waiting = polls.value ?? LongPolls()
            polls.value = waiting
            try pipeline.configureHTTPServerPipeline()
            try pipeline.addHandler(PageHandler(self, waiting))
        }
    }

    private func listen(
        on address: SocketAddress, _ loop: any EventLoop,
        _ configure: @escaping @Sendable (ChannelPipeline.SynchronousOperations) throws -> Void
    ) async throws {
        let open = Gauge()
        let bootstrap = ServerBootstrap(group: loop)
            .serverChannelOption(.socketOption(.so_reuseaddr), value: 1)
            .serverChannelOption(.backlog, value: AcceptQueue.length)
            .pausingWhenExhausted()
            .childChannelOption(.tcpOption(.tcp_nodelay), value: 1)
            // A client of DNS may end its side and still read. One of HTTP that does so has left its long poll.
            .childChannelOption(.allowRemoteHalfClosure, value: loop === streamLoop)
            .childChannelInitializer { [metrics] channel in
                guard open.value < Self.maximumConnections else {
                    metrics.refusedConnections.add()
                    return channel.close()
                }
                open.add(1)
                channel.closeFuture.whenComplete { _ in open.add(-1) }
                return channel.eventLoop.makeCompletedFuture { try configure(channel.pipeline.syncOperations) }
            }
        _ = try await bootstrap.bind(to: address).get()
    }
}
