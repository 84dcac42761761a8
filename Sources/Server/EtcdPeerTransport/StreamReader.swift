import EtcdMembership
import EtcdRaftMessages
import Logging
import NIOCore
import NIOHTTP1

/// Keeps one stream from a peer open, and reads what arrives on it. Confined to the event loop.
///
/// During a partition, the system's delays between retransmissions grow to seconds, for open connections as well as for
/// new ones. So another attempt begins while earlier ones still wait for a response, and also while an open stream is
/// silent. The first one that the peer accepts replaces the others, and resumes the stream (``StreamPosition``).
final class StreamReader: @unchecked Sendable {
    /// How many attempts may wait at a time. With ``PeerTimeout/nextAttempt`` this covers the default time to connect;
    /// with a longer one, the next attempt only begins later.
    private static let attemptLimit = 7
    /// The peer keeps what it has written until that is confirmed, which costs one small message.
    private static let confirmedEvery = 256 << 10

    private let kind: StreamKind
    private unowned let peer: Peer
    private let id: UInt64
    private let core: TransportCore
    /// The stream, once the peer has accepted it.
    private var open: StreamReaderConnection?
    /// Whether that has been silent for the read timeout. It stays until another replaces it: its end would make the peer post.
    private var isSilent = false
    private var progress = StreamProgress(confirmedEvery: confirmedEvery)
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
        backlog = PeerBacklog(byteLimit: core.settings.backlogBytes, ledger: core.settings.policy.ledger) {
            resumption.resume()
        }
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
    }

    private var connections: [StreamReaderConnection] { attempts + [open].compactMap { $0 } }

    var isOpen: Bool { open != nil && !isSilent }

    /// Asks the peer for the stream.
    func dial() {
        next?.cancel()
        next = nil
        guard !isStopped, attempts.count < Self.attemptLimit, let url = peer.picker.pick() else { return }
        let decoder = StreamDecoder(kind, from: id, to: core.settings.memberID)
        let connection = StreamReaderConnection(self, url: url, decoder: decoder)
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
        if progress.isResumable { return now - lastRead > PeerTimeout.suspiciousSilence }
        // Replacing it loses what it holds. A follower that is cut off forwards for up to two election timeouts.
        let awaited = 2 * core.settings.electionMilliseconds + core.settings.requestTimeout
        return now - lastRead > .milliseconds(max(awaited, core.settings.readTimeout))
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
        headers.add(name: PeerHeader.streamPosition, value: progress.position.text)
        let head = HTTPRequestHead(
            version: .http1_1, method: .GET, uri: "\(kind.path)/\(core.identity.memberText)", headers: headers)
        channel.write(HTTPClientRequestPart.head(head), promise: nil)
        channel.writeAndFlush(HTTPClientRequestPart.end(nil), promise: nil)
    }

    /// The peer, whose server has `version`, has accepted the stream, and writes it from `start`.
    func opened(_ connection: StreamReaderConnection, at start: StreamPosition, version: String?, isDirect: Bool) {
        guard attempts.contains(where: { $0 === connection }) else { return }
        if let version { peer.noteVersion(version) }
        self.isDirect = isDirect
        next?.cancel()
        next = nil
        let former = open
        (attempts, open, isSilent) = ([], connection, false)
        progress.begin(at: start)
        former?.close()
        followBacklog()
        peer.activate()
        peer.streamsChanged()
        log(.info, "established TCP streaming connection with remote peer")
    }

    /// The peer has refused.
    func refused(_ connection: StreamReaderConnection, status: UInt, text: String) {
        if status == 410, attempts.contains(where: { $0 === connection }) { core.reportRemoval() }
        failed(connection, .status(Int(status), text))
    }

    func received(_ messages: consuming [Message], bytes: Int, on connection: StreamReaderConnection) {
        guard connection === open else { return }
        let confirmation = progress.admit(&messages, bytes: bytes + messages.count * Outbox.messageCost)
        core.receive(messages, bytes: bytes, in: backlog)
        followBacklog()
        if let confirmation, !isStopped { peer.confirm(confirmation) }
    }

    func receiveFailed(on connection: StreamReaderConnection) {
        guard connection === open else { return }
        // Resuming would bring the same bytes again.
        progress.begin(at: .unknown)
        peer.receiveFailed()
    }

    /// `count` bytes have arrived, with the peer's `confirmation` of one of this member's streams, if any.
    func read(_ count: Int, confirmation: StreamPosition?, on connection: StreamReaderConnection) {
        guard connection === open else { return }
        peer.received(count)
        if let confirmation { peer.confirmed(confirmation) }
        guard isSilent else { return }
        isSilent = false
        peer.activate()
        peer.streamsChanged()
    }

    /// The connection has ended or will be of no use.
    func failed(_ connection: StreamReaderConnection, _ reason: TransportError) {
        guard !isStopped else { return }
        if connection === open {
            open = nil
            noteLoss(reason)
        } else if let position = attempts.firstIndex(where: { $0 === connection }) {
            attempts.remove(at: position)
            peer.picker.unreachable(connection.url)
            if !isOpen { peer.deactivate("dial \(kind.name)", reason) }
            peer.complain(reason)
        } else {
            return
        }
        connection.close()
        schedule(PeerTimeout.redial)
    }

    private func noteLoss(_ reason: TransportError) {
        log(.warning, "lost TCP streaming connection with remote peer", ["error": .string("\(reason)")])
        peer.deactivate("read on \(kind.name)", reason)
        peer.streamsChanged()
    }

    func discount(_ pause: TimeAmount, now: NIODeadline) {
        for connection in connections { connection.lastRead = connection.lastRead.map { min($0 + pause, now) } }
    }

    func tick(_ now: NIODeadline) {
        let limit = TimeAmount.milliseconds(core.settings.readTimeout)
        for connection in connections {
            guard let lastRead = connection.lastRead, now - lastRead > limit else { continue }
            if connection !== open {
                failed(connection, .timedOut)
            } else if !exchange(&isSilent, with: true) {
                noteLoss(.timedOut)
            }
        }
        // A peer whose URLs could not be used may have new ones.
        if next == nil, isWanting(now) { dial() }
    }

    func stop() {
        isStopped = true
        next?.cancel()
        for connection in connections { connection.close() }
        (attempts, open) = ([], nil)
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
    private let reader: StreamReader
    private var decoder: StreamDecoder
    private var channel: (any Channel)?
    private var refusal: (status: UInt, text: String)?
    /// Messages of the present burst, handed over together at its end.
    private var messages: [Message] = []
    /// Bytes that have arrived since messages were last handed over.
    private var bytes = 0
    private var isPaused = false
    /// When something last arrived; nil until the connection is made, which has a timeout of its own.
    private var readAt: NIODeadline?
    var lastRead: NIODeadline? {
        get { isPaused ? .now() : readAt }
        set { readAt = newValue }
    }

    init(_ reader: StreamReader, url: ServiceURL, decoder: StreamDecoder) {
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
                let start = head.headers.first(name: PeerHeader.streamPosition).flatMap(StreamPosition.init(text:))
                reader.opened(
                    self, at: start ?? .unknown, version: head.headers.first(name: PeerHeader.serverVersion),
                    isDirect: port != nil && port == context.localAddress?.port)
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
        bytes += chunk.readableBytes
        do throws(PeerProtocolError) {
            try chunk.readableBytesView.withUnsafeBytes { (bytes) throws(PeerProtocolError) in
                try decoder.feed(bytes, into: &messages)
            }
            reader.read(chunk.readableBytes, confirmation: decoder.takeConfirmation(), on: self)
        } catch {
            // The messages before the damage are complete.
            handOver()
            reader.receiveFailed(on: self)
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
