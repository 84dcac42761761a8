import EtcdMembership
import EtcdRaftMessages
import Glibc
import Logging
import NIOCore
import NIOHTTP1

/// Keeps one stream from a peer open, and reads what arrives on it. Confined to the event loop.
///
/// During a partition, the system's delays between retransmissions grow to seconds, for open connections as well as for
/// new ones. So another attempt begins while earlier ones still wait for a response, and also while an open stream is
/// silent. The first one that the peer accepts replaces the others.
final class StreamReader: @unchecked Sendable {
    /// How many attempts may wait at a time. With ``PeerTimeout/nextAttempt`` this covers the default time to connect;
    /// with a longer one, the next attempt only begins later.
    private static let attemptLimit = 7
    /// Silence retires one connection in each read timeout, so these hold more than a request timeout's proposals.
    private static let retiredLimit = 3

    private let kind: StreamKind
    private unowned let peer: Peer
    private let id: UInt64
    private let core: TransportCore
    /// The stream, once the peer has accepted it.
    private var open: StreamReaderConnection?
    /// Those that were replaced or have timed out, oldest first. They are read to their end, since nobody sends proposals again, nor
    /// the entries of a leader that has stepped down.
    private var retired: [StreamReaderConnection] = []
    private var order = StreamOrder()
    private var dialled: UInt64 = 0
    /// The attempts that the peer has not answered.
    private var attempts: [StreamReaderConnection] = []
    private var next: Scheduled<Void>?
    private var isStopped = false
    /// Whether the last stream has reached the peer without a proxy, whose own restart would look like the peer's end.
    private var isDirect = false
    /// Counts what the owner has not taken. It outlives a connection, so that reconnecting makes no extra room.
    private let backlog: PeerBacklog

    init(_ kind: StreamKind, from peer: Peer) {
        self.kind = kind
        self.peer = peer
        id = peer.id
        core = peer.core
        let resumption = Resumption(loop: core.loop)
        backlog = PeerBacklog(byteLimit: core.settings.backlogBytes) { resumption.resume() }
        resumption.reader = self
    }

    /// Lets the owner's thread resume the reader.
    private final class Resumption: @unchecked Sendable {
        private let loop: any EventLoop
        /// Set once, before anything is read.
        weak var reader: StreamReader?

        init(loop: any EventLoop) { self.loop = loop }

        func resume() { loop.execute { self.reader?.followBacklog() } }
    }

    /// Stops reading the stream while too much of it waits for the owner, so that the sender keeps the rest. Resumes
    /// when there is room.
    private func followBacklog() {
        let holdsBack = backlog.holdsBack()
        open?.setPaused(holdsBack)
        for connection in retired { connection.setPaused(holdsBack) }
    }

    private var awaited: [StreamReaderConnection] { attempts + [open].compactMap { $0 } }

    private var earliest: UInt64 { retired.reduce(open?.number ?? .max) { min($0, $1.number) } }

    var isOpen: Bool { open != nil }

    /// Asks the peer for the stream.
    func dial() {
        next?.cancel()
        next = nil
        guard !isStopped, attempts.count < Self.attemptLimit, let url = peer.picker.pick() else { return }
        let decoder = StreamDecoder(kind, from: id, to: core.settings.memberID)
        dialled += 1
        let connection = StreamReaderConnection(self, number: dialled, url: url, decoder: decoder)
        attempts.append(connection)
        schedule(PeerTimeout.nextAttempt)
        core.dialer.connect(to: url, handler: connection).whenComplete { [self] result in
            // The peer may have been removed since, or another attempt may have succeeded.
            guard attempts.contains(where: { $0 === connection }) else {
                if case .success(let channel) = result { channel.close(promise: nil) }
                return
            }
            switch result {
            case .success(let channel): ask(connection, channel)
            case .failure(let error):
                // With several URLs another one may still work.
                if Dialer.isRefusal(error), isDirect, peer.picker.urls.count == 1 { core.events.gone(id) }
                failed(connection, TransportError(dialling: url, error))
            }
        }
    }

    private func schedule(_ delay: TimeAmount) {
        next?.cancel()
        next = core.loop.scheduleTask(in: delay) { [weak self] in
            guard let self else { return }
            next = nil
            if isWanting(.now()) { dial() }
        }
    }

    /// Whether there is no stream, or one that may be dead, and the peer has not been asked for another.
    private func isWanting(_ now: NIODeadline) -> Bool {
        if attempts.contains(where: { $0.lastRead != nil }) { return false }
        guard let lastRead = open?.lastRead else { return true }
        return now - lastRead > PeerTimeout.suspiciousSilence
    }

    private func ask(_ connection: StreamReaderConnection, _ channel: any Channel) {
        // The stream that was silent has come back to life.
        guard isWanting(.now()) else {
            attempts.removeAll { $0 === connection }
            return connection.close()
        }
        // The network works. Only the peer's response is missing now, and one request for it is enough.
        let others = attempts.filter { $0 !== connection }
        attempts = [connection]
        for other in others { other.close() }
        next?.cancel()
        next = nil
        connection.lastRead = .now()
        var headers = core.headers(to: connection.url)
        headers.add(name: PeerHeader.raftTo, value: Identity.text(id))
        let head = HTTPRequestHead(
            version: .http1_1, method: .GET, uri: "\(kind.path)/\(core.identity.memberText)", headers: headers)
        channel.write(HTTPClientRequestPart.head(head), promise: nil)
        channel.writeAndFlush(HTTPClientRequestPart.end(nil), promise: nil)
    }

    /// The peer has accepted the stream.
    func opened(_ connection: StreamReaderConnection, isDirect: Bool) {
        guard attempts.contains(where: { $0 === connection }) else { return }
        self.isDirect = isDirect
        next?.cancel()
        next = nil
        if let open { retire(open) }
        attempts = []
        open = connection
        followBacklog()
        peer.activate()
        peer.streamsChanged()
        log(.info, "established TCP streaming connection with remote peer")
    }

    private func retire(_ connection: StreamReaderConnection) {
        // Another takes over after that silence, and the callers of what this one holds wait for a request timeout.
        let timeout = TimeAmount.milliseconds(core.settings.requestTimeout)
        connection.expiry = (connection.lastRead ?? .now()) + PeerTimeout.suspiciousSilence + timeout
        retired.append(connection)
        if retired.count > Self.retiredLimit { retired.removeFirst().close() }
    }

    /// The peer has refused.
    func refused(_ connection: StreamReaderConnection, status: UInt, text: String) {
        if status == 410, attempts.contains(where: { $0 === connection }) { core.reportRemoval() }
        failed(connection, .status(Int(status), text))
    }

    func received(_ messages: [Message], bytes: Int, on connection: StreamReaderConnection) {
        if connection.number <= earliest, order.isEmpty {
            core.receive(messages, bytes: bytes, in: backlog)
        } else {
            for message in messages where message.type == .propose { order.add(message, from: connection.number) }
            let others = messages.filter { $0.type != .propose }
            core.receive(others, bytes: others.reduce(0) { $0 + Outbox.entryBytes(of: $1) }, in: backlog)
            releaseProposals(.now())
        }
        followBacklog()
    }

    /// Passes on the proposals that no earlier stream holds up any more. One that has expired is closed for them, and so
    /// are all if too many wait: pausing their stream would cut off its heartbeats.
    private func releaseProposals(_ now: NIODeadline) {
        guard let latest = order.latest else { return }
        let isFull = order.bytes > core.settings.backlogBytes
        let expired = retired.filter { $0.number < latest && (isFull || now >= $0.expiry) }
        retired.removeAll { connection in expired.contains { $0 === connection } }
        for connection in expired { connection.close() }
        for connection in retired where connection.number < latest { connection.probe() }
        let (proposals, bytes) = order.release(upTo: earliest)
        core.receive(proposals, bytes: bytes, in: backlog)
        followBacklog()
    }

    func endWaiting() { releaseProposals(.distantFuture) }

    func receiveFailed() {
        // The `Peer` may be gone after `stop()`, while its connection may still deliver something.
        if !isStopped { peer.receiveFailed() }
    }

    func read(_ count: Int) {
        if !isStopped { peer.received(count) }
    }

    /// The connection has ended, or is no longer relied on.
    func failed(_ connection: StreamReaderConnection, _ reason: TransportError, isSilent: Bool = false) {
        guard !isStopped else { return }
        if connection === open {
            open = nil
            log(.warning, "lost TCP streaming connection with remote peer", ["error": .string("\(reason)")])
            peer.deactivate("read on \(kind.name)", reason)
            peer.streamsChanged()
        } else if let position = attempts.firstIndex(where: { $0 === connection }) {
            attempts.remove(at: position)
            peer.picker.unreachable(connection.url)
            if open == nil { peer.deactivate("dial \(kind.name)", reason) }
            peer.complain(reason)
        } else {
            retired.removeAll { $0 === connection }
            connection.close()
            return releaseProposals(.now())
        }
        if isSilent { retire(connection) } else { connection.close() }
        releaseProposals(.now())
        schedule(PeerTimeout.redial)
    }

    func discount(_ pause: TimeAmount, now: NIODeadline) {
        for connection in awaited { connection.lastRead = connection.lastRead.map { min($0 + pause, now) } }
    }

    func tick(_ now: NIODeadline) {
        let limit = TimeAmount.milliseconds(core.settings.readTimeout)
        for connection in awaited {
            if let lastRead = connection.lastRead, now - lastRead > limit {
                failed(connection, .timedOut, isSilent: true)
            }
        }
        releaseProposals(now)
        // A peer whose URLs could not be used may have new ones.
        if next == nil, isWanting(now) { dial() }
    }

    func stop() {
        isStopped = true
        next?.cancel()
        for connection in awaited + retired { connection.close() }
        (attempts, open, retired, order) = ([], nil, [], StreamOrder())
    }

    private func log(_ level: Logger.Level, _ text: Logger.Message, _ more: Logger.Metadata = [:]) {
        core.logger.log(
            level: level, text,
            metadata: [
                "stream-reader-type": .string(kind.name), "local-member-id": .string(core.identity.memberText),
                "remote-peer-id": .string(Identity.text(id)), "remote-peer-urls": core.urls(of: id),
            ].merging(more) { first, _ in first })
    }
}

/// One connection of a ``StreamReader``.
final class StreamReaderConnection: ChannelInboundHandler, @unchecked Sendable {
    typealias InboundIn = HTTPClientResponsePart

    /// How much of the text of a refusal is kept.
    private static let refusalLimit = 1024

    /// The URL that this connection dials. If it fails, that does not count against a URL that later attempts have
    /// moved on to.
    let url: ServiceURL
    let number: UInt64
    /// Once it is retired: until when later proposals wait for it.
    var expiry = NIODeadline.distantFuture
    private let reader: StreamReader
    private var decoder: StreamDecoder
    private var channel: (any Channel)?
    private var refusal: (status: UInt, text: String)?
    /// Messages of the present burst, handed over together at its end.
    private var messages: [Message] = []
    /// Bytes that have arrived since messages were last handed over.
    private var bytes = 0
    private var isPaused = false
    private var isProbed = false
    /// When something last arrived; nil until the connection is made, which has a timeout of its own.
    private var readAt: NIODeadline?
    var lastRead: NIODeadline? {
        get { isPaused ? .now() : readAt }
        set { readAt = newValue }
    }

    init(_ reader: StreamReader, number: UInt64, url: ServiceURL, decoder: StreamDecoder) {
        self.number = number
        self.reader = reader
        self.url = url
        self.decoder = decoder
    }

    func handlerAdded(context: ChannelHandlerContext) {
        channel = context.channel
    }

    func handlerRemoved(context: ChannelHandlerContext) {
        channel = nil
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        lastRead = .now()
        switch unwrapInboundIn(data) {
        case .head(let head):
            if head.status == .ok {
                let port = head.headers.first(name: PeerHeader.remotePort).flatMap { Int($0) }
                reader.opened(self, isDirect: port != nil && port == context.localAddress?.port)
            } else if head.status.code >= 200 {
                refusal = (head.status.code, "")
            }
        case .body(let chunk):
            if refusal != nil {
                refusal?.text += String(String(buffer: chunk).prefix(Self.refusalLimit))
                if (refusal?.text.utf8.count ?? 0) > Self.refusalLimit { end(.closed) }
            } else {
                decode(chunk)
            }
        case .end: end(.closed)
        }
    }

    private func decode(_ chunk: ByteBuffer) {
        reader.read(chunk.readableBytes)
        bytes += chunk.readableBytes
        do throws(PeerProtocolError) {
            try chunk.readableBytesView.withUnsafeBytes { (bytes) throws(PeerProtocolError) in
                try decoder.feed(bytes, into: &messages)
            }
        } catch {
            // The messages before the damage are complete.
            handOver()
            reader.receiveFailed()
            reader.failed(self, .malformed("\(error)"))
        }
    }

    func channelReadComplete(context: ChannelHandlerContext) {
        handOver()
    }

    private func handOver() {
        guard !messages.isEmpty else { return }
        var batch: [Message] = []
        swap(&batch, &messages)
        let bytes = bytes
        self.bytes = 0
        reader.received(batch, bytes: bytes, on: self)
    }

    /// Sends a TCP keepalive at once and every second, and ends the connection if two in a row are not answered: one may be lost, and
    /// writes wait meanwhile. A reader would otherwise never learn that the peer or a firewall has forgotten it.
    func probe() {
        if isProbed { return }
        isProbed = true
        for (option, value) in [(TCP_KEEPCNT, 2), (TCP_KEEPINTVL, 1), (TCP_KEEPIDLE, 1)] {
            // A Unix domain socket has none.
            try? channel?.syncOptions?.setOption(.tcpOption(NIOBSDSocket.Option(rawValue: option)), value: value)
        }
    }

    /// Pauses or resumes reading.
    func setPaused(_ pauses: Bool) {
        guard pauses != isPaused, let channel else { return }
        isPaused = pauses
        channel.setOption(.autoRead, value: !pauses).whenFailure { _ in }
        // The time that the owner takes does not count as the peer's silence.
        lastRead = .now()
    }

    private func end(_ reason: TransportError) {
        handOver()
        if let refusal {
            reader.refused(self, status: refusal.status, text: refusal.text)
        } else {
            reader.failed(self, reason)
        }
    }

    func channelInactive(context: ChannelHandlerContext) {
        end(.closed)
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        handOver()
        reader.failed(self, TransportError(onConnection: error))
        context.close(promise: nil)
    }

    func close() {
        channel?.close(promise: nil)
    }
}
