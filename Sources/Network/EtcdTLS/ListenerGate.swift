import NIOCore
import NIOSSL
import NIOTLS

/// Holds a connection until its TLS handshake is done and the client has passed all checks. Confined to the channel's
/// event loop.
///
/// TLS is set up only when the first byte arrives, so that a silent connection costs little.
final class ListenerGate: ChannelInboundHandler, RemovableChannelHandler, @unchecked Sendable {
    typealias InboundIn = ByteBuffer

    private enum State {
        case silent
        /// Its first bytes wait in a ``HandshakeQueue``.
        case queued
        case handshaking
        /// The address is being looked up; what is read in the meantime waits.
        case checking
        /// The protocol's handlers are in place, and this one is being removed.
        case welcome
        case over
    }

    /// The first byte of a TLS record with a handshake.
    private static let handshakeRecord: UInt8 = 22

    private let listener: TLSListener
    private let address: SocketAddress?
    private let enforces: (TLSListener.Limit) -> Bool
    private let secured: (TLSListener.Peer) throws -> Void
    private let plain: (() throws -> Void)?
    private let refused: (String) -> Void
    private var state = State.silent
    private var materials: Materials?
    private var deadline: Scheduled<Void>?
    private var number: UInt64?
    /// Why the certificate was refused; the library knows only that it was.
    private var refusal: ChainVerifier.Refusal?
    private var early: [ByteBuffer] = []

    init(
        _ listener: TLSListener, address: SocketAddress?, enforces: @escaping (TLSListener.Limit) -> Bool,
        secured: @escaping (TLSListener.Peer) throws -> Void,
        plain: (() throws -> Void)?, refused: @escaping (String) -> Void
    ) {
        self.listener = listener
        self.address = address
        self.enforces = enforces
        self.secured = secured
        self.plain = plain
        self.refused = refused
    }

    func handlerAdded(context: ChannelHandlerContext) {
        number = listener.pending.add(context.channel, enforces: enforces)
        let channel = context.channel
        deadline = context.eventLoop.scheduleTask(in: listener.timeout) { [self] in
            end(
                refusing: "tls: handshake not finished within \(listener.timeout.nanoseconds / 1_000_000_000)s", channel
            )
        }
    }

    func handlerRemoved(context: ChannelHandlerContext) {
        settle()
    }

    /// Cancels the deadline and takes the connection off the list of pending handshakes.
    private func settle() {
        deadline?.cancel()
        deadline = nil
        if let number { listener.pending.remove(number) }
        number = nil
    }

    private func end(refusing reason: String, _ channel: any Channel) {
        switch state {
        case .welcome, .over: return
        case .silent, .queued, .handshaking, .checking: state = .over
        }
        settle()
        early = []
        refused(reason)
        channel.close(promise: nil)
    }

    func channelInactive(context: ChannelHandlerContext) {
        end(refusing: "EOF", context.channel)
        context.fireChannelInactive()
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        end(refusing: refusal?.description ?? ConnectionFailure.text(error), context.channel)
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        switch state {
        case .silent:
            let bytes = unwrapInboundIn(data)
            guard let first = bytes.readableBytesView.first else { return }
            guard first == Self.handshakeRecord else {
                if let plain {
                    early = [bytes]
                    return welcome(context, plain)
                }
                return end(refusing: "tls: first record does not look like a TLS handshake", context.channel)
            }
            early = [bytes]
            enqueue(context)
        // More may arrive while the first bytes are still being handled: when a write fails, NIO reads the socket at
        // once.
        case .queued, .checking, .welcome: early.append(unwrapInboundIn(data))
        case .handshaking, .over: break
        }
    }

    private func enqueue(_ context: ChannelHandlerContext) {
        state = .queued
        let queue = listener.handshakes(on: context.eventLoop)
        guard queue.isPaused else { return queue.run { self.shakeHands(context) } }
        guard enforces(.shareOfEventLoop) else { return shakeHands(context) }
        // The delay is ours, so the connection is not among those that make room for others.
        if let number = number.take() { listener.pending.remove(number) }
        _ = context.channel.setOption(.autoRead, value: false)
        queue.run { [self, channel = context.channel] in
            guard case .queued = state else { return }
            number = listener.pending.add(channel, enforces: enforces)
            _ = channel.setOption(.autoRead, value: true)
            shakeHands(context)
            channel.pipeline.fireChannelReadComplete()
        }
    }

    private func shakeHands(_ context: ChannelHandlerContext) {
        state = .handshaking
        do {
            try begin(context)
        } catch {
            return end(refusing: ConnectionFailure.text(error), context.channel)
        }
        for bytes in exchange(&early, with: []) { context.pipeline.fireChannelRead(bytes) }
    }

    /// Puts the library's TLS handler in front of this one.
    private func begin(_ context: ChannelHandlerContext) throws {
        let materials = listener.materials
        self.materials = materials
        let handler: NIOSSLServerHandler
        if let verifier = materials.verifier {
            let loop = context.eventLoop
            let listener = listener
            handler = NIOSSLServerHandler(
                context: materials.context,
                customVerificationCallback: { [self] certificates, promise in
                    let presented = certificates.compactMap { try? $0.toDERBytes() }
                    Task {
                        let refusal = Self.refusal(of: presented, verifier, materials.revocations, listener)
                        loop.execute {
                            self.refusal = refusal
                            promise.succeed(refusal == nil ? .certificateVerified : .failed)
                        }
                    }
                }, configuration: .init())
        } else {
            handler = NIOSSLServerHandler(context: materials.context)
        }
        try context.pipeline.syncOperations.addHandler(handler, position: .before(self))
    }

    /// Makes all checks that need only the certificates. This happens during the handshake, so that a TLS alert tells
    /// the client of a refusal.
    static func refusal(
        of presented: [[UInt8]], _ verifier: ChainVerifier, _ revocations: RevocationList?, _ listener: TLSListener
    ) -> ChainVerifier.Refusal? {
        do throws(ChainVerifier.Refusal) {
            let (shown, anchor) = try verifier.ends(of: presented)
            if revocations != nil {
                // As in etcd, all presented certificates are checked, not only those in the chain that was found.
                try TLSListener.checkRevocation(presented.compactMap { try? ChainCertificate($0) }, revocations)
            }
            try listener.settings.checkAllowed(CertificateNames(shown))
            listener.note(anchor: anchor)
            return nil
        } catch {
            return error
        }
    }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        guard case .handshaking = state, case .handshakeCompleted(let name)? = event as? TLSUserEvent else {
            return context.fireUserInboundEventTriggered(event)
        }
        var peer = TLSListener.Peer(applicationProtocol: name)
        guard let materials, materials.verifier != nil else {
            return welcome(context) { try secured(peer) }
        }
        do {
            guard let shown = try context.pipeline.syncOperations.nioSSL_peerCertificate() else {
                throw ChainVerifier.Refusal.noCertificate
            }
            let certificate = try ChainCertificate(shown.toDERBytes())
            // Checked once more, because no certificate is presented when a session is resumed.
            try listener.check(certificate, materials)
            listener.follow(context.channel, certificate)
            let names = CertificateNames(certificate)
            // As in etcd, the common name counts only if the settings explicitly demand a certificate.
            if listener.settings.demandsCertificate { peer.commonName = names.commonName }
            guard listener.settings.checksAddress, let addressCheck = AddressCheck(names, address) else {
                return welcome(context) { try secured(peer) }
            }
            ask(addressCheck, peer, context)
        } catch {
            end(refusing: ConnectionFailure.text(error), context.channel)
        }
    }

    private func ask(_ addressCheck: AddressCheck, _ peer: TLSListener.Peer, _ context: ChannelHandlerContext) {
        state = .checking
        // What the client sends in the meantime is read later.
        _ = context.channel.setOption(.autoRead, value: false)
        let loop = context.eventLoop
        nonisolated(unsafe) let context = context
        addressCheck.answer { refusal in
            loop.execute { [self] in
                guard case .checking = state else { return }
                if let refusal { return end(refusing: refusal, context.channel) }
                _ = context.channel.setOption(.autoRead, value: true)
                welcome(context) { try secured(peer) }
            }
        }
    }

    /// Hands the connection over to the handlers that `proceed` adds.
    private func welcome(_ context: ChannelHandlerContext, _ proceed: () throws -> Void) {
        state = .welcome
        settle()
        do {
            try proceed()
        } catch {
            refused(ConnectionFailure.text(error))
            context.close(promise: nil)
            return
        }
        let isLate = !early.isEmpty
        while !early.isEmpty { context.fireChannelRead(wrapInboundOut(early.removeFirst())) }
        if isLate { context.fireChannelReadComplete() }
        context.pipeline.syncOperations.removeHandler(context: context, promise: nil)
    }

    typealias InboundOut = ByteBuffer
}
