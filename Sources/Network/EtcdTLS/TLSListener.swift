import NIOCore
import NIOSSL
import Synchronization

/// TLS for incoming connections: one object for all listening sockets with the same settings.
///
/// All checks are made here, whatever protocol the connection then carries, so that no listener can forget one.
///
/// Where to read on: `TLSSettings` names the files, and `MaterialSource` reads them again when they change.
/// `ListenerGate` takes a connection through its handshake, and `ChainVerifier` checks certificates by Go's rules.
/// `TLSDialler` is the counterpart for a member's outgoing connections, and `ClientTLS` for the client library's.
public final class TLSListener: Sendable {
    /// The client at the other end of a connection.
    public struct Peer: Sendable {
        /// The common name in the verified certificate; nil if none was requested.
        public var commonName: String?
        /// The protocol that both sides agreed on, such as `h2`; nil when the client named none that is served.
        public var applicationProtocol: String?
    }

    /// What a crowd of connections can meet.
    package enum Limit: Sendable {
        /// Too many handshakes wait for their clients, so the oldest is closed.
        case pendingHandshakes
        /// Handshakes have had their turn on the event loop, so this one waits.
        case shareOfEventLoop
    }

    /// How long a client may take from connecting to the end of the handshake and the checks. Go gives its own clients
    /// ten seconds, too.
    public static let handshakeTimeout = TimeAmount.seconds(10)

    let settings: TLSSettings
    let timeout: TimeAmount
    private let source: MaterialSource
    let pending = PendingHandshakes(limit: TLSLimit.pendingHandshakes)
    private let certified = CertifiedConnections()
    private let queues = Mutex<[ObjectIdentifier: HandshakeQueue]>([:])
    /// The trusted certificates that clients' chains have led to, for as long as they stay in the CA file. A connection outlasts
    /// a reload of that file, so these do too.
    private let anchors = Mutex<[ChainCertificate]>([])

    /// Reads the files that `settings` name. `complain` is called with what cannot be used in them, now and later on.
    public init(
        _ settings: TLSSettings, protocols: [String], timeout: TimeAmount = handshakeTimeout,
        complain: @escaping @Sendable (TLSComplaint) -> Void = { _ in }
    ) throws(TLSError) {
        self.settings = settings
        self.timeout = timeout
        source = try MaterialSource(settings, role: .listener(protocols: protocols), complain: complain)
    }

    var materials: Materials { source.current() }

    func handshakes(on loop: any EventLoop) -> HandshakeQueue {
        queues.withLock { queues in
            let queue = queues[ObjectIdentifier(loop)] ?? HandshakeQueue(loop)
            queues[ObjectIdentifier(loop)] = queue
            return queue
        }
    }

    /// The validity periods of the certificate files in use.
    package var validities: [CertificateValidity] {
        let materials = materials
        let seen = anchors.withLock { anchors in
            anchors.removeAll { !materials.trusted.contains(where: $0.hasSameSubjectAndKey) }
            return anchors
        }
        let authorities = CertificateValidity(
            trusted: materials.trusted, anchors: materials.ownAnchors + seen, path: settings.trustedCAFile)
        // One file may be named twice.
        var paths: Set<String> = []
        return (materials.ownValidities + [authorities].compactMap(\.self)).filter { paths.insert($0.path).inserted }
    }

    /// Whether the files have changed and cannot be used. The listener goes on with what it read before, but a restart would fail.
    package var hasUnusableFiles: Bool { source.isUnusable }

    /// Notes that an accepted client depends on the trusted certificate `anchor`.
    func note(anchor: ChainCertificate) {
        anchors.withLock { if !$0.contains(where: anchor.hasSameSubjectAndKey) { $0.append(anchor) } }
    }

    /// Puts TLS on `channel`, on its event loop, before anything else is in its pipeline.
    /// - Parameters:
    ///   - secured: called once the other side has passed all checks; it puts the handlers of the protocol on the channel.
    ///   - plain: called instead for a connection that begins without a handshake; when nil, such connections are
    ///     refused.
    ///   - refused: called instead when a check has failed, with the reason; the channel is closed.
    public func secure(
        _ channel: any Channel, secured: @escaping (Peer) throws -> Void, plain: (() throws -> Void)? = nil,
        refused: @escaping (String) -> Void
    ) throws {
        try secure(channel, enforces: { _ in true }, secured: secured, plain: plain, refused: refused)
    }

    /// - Parameter enforces: is told of each limit that the connection meets, and returns whether it holds.
    package func secure(
        _ channel: any Channel, enforces: @escaping (Limit) -> Bool, secured: @escaping (Peer) throws -> Void,
        plain: (() throws -> Void)? = nil, refused: @escaping (String) -> Void
    ) throws {
        try channel.pipeline.syncOperations.addHandler(
            ListenerGate(
                self, address: channel.remoteAddress, enforces: enforces, secured: secured, plain: plain,
                refused: refused))
    }

    /// Why a client that presents `chain`, in DER, would be refused at any address; nil if it would not.
    package func refusal(of chain: [[UInt8]]) -> String? {
        let materials = materials
        return materials.verifier.flatMap { ListenerGate.refusal(of: chain, $0, materials.revocations, self) }?
            .description
    }

    /// Ends the connections whose certificates have been revoked since they began, after a ``CertificateRevoked`` in
    /// their pipelines. To be called regularly.
    public func endRevoked() {
        if !settings.revocationListFile.isEmpty { certified.end(materials.revocations) }
    }

    /// Lets ``endRevoked()`` end this connection if `certificate` is revoked.
    func follow(_ channel: any Channel, _ certificate: ChainCertificate) {
        if !settings.revocationListFile.isEmpty { certified.add(channel, serial: certificate.serial) }
    }

    /// Throws unless the settings allow the client's certificate. The chain was checked before; for a resumed session,
    /// this is the only check.
    func check(_ certificate: ChainCertificate, _ materials: Materials) throws(ChainVerifier.Refusal) {
        try ChainVerifier.checkValidity(certificate)
        try Self.checkRevocation([certificate], materials.revocations)
        try settings.checkAllowed(CertificateNames(certificate))
    }

    static func checkRevocation(
        _ certificates: [ChainCertificate], _ revocations: RevocationList?
    ) throws(ChainVerifier.Refusal) {
        guard let revocations else { return }
        for certificate in certificates where revocations.contains(certificate.serial) {
            throw .revoked(certificate.serial)
        }
    }

    /// A serial number as Go prints a large number: without leading zeros.
    static func hexadecimal(_ serial: ArraySlice<UInt8>) -> String {
        let digits = serial.map { ($0 < 16 ? "0" : "") + String($0, radix: 16) }.joined()
        return String(digits.drop { $0 == "0" })
    }
}

extension TLSSettings {
    /// Throws unless one of the allowed names, if any are given, is the certificate's.
    func checkAllowed(_ names: CertificateNames) throws(ChainVerifier.Refusal) {
        if !allowedCommonNames.isEmpty, !allowedCommonNames.contains(names.commonName) { throw .notAllowed }
        if !allowedHostnames.isEmpty, !allowedHostnames.contains(where: { names.isFor($0) }) { throw .notAllowed }
    }
}

extension ChainVerifier.Refusal {
    static let notAllowed = Self(description: "client certificate authentication failed")

    static func revoked(_ serial: ArraySlice<UInt8>) -> Self {
        Self(description: "transport: certificate serial \(TLSListener.hexadecimal(serial)) revoked")
    }
}

/// The connections of a listener whose handshake is not finished. When there are too many, the oldest is closed.
final class PendingHandshakes: Sendable {
    private struct State {
        var channels: [UInt64: any Channel] = [:]
        var oldest: UInt64 = 0
        var next: UInt64 = 0
    }

    private let limit: Int
    private let state = Mutex(State())

    init(limit: Int) {
        self.limit = limit
    }

    var count: Int { state.withLock { $0.channels.count } }

    /// Counts `channel` until `remove` is called with the returned number.
    func add(_ channel: any Channel, enforces: (TLSListener.Limit) -> Bool = { _ in true }) -> UInt64 {
        let (number, superfluous) = state.withLock { state -> (UInt64, (any Channel)?) in
            let number = state.next
            state.next += 1
            state.channels[number] = channel
            guard state.channels.count > limit else { return (number, nil) }
            while state.oldest < number {
                let candidate = state.oldest
                state.oldest += 1
                if let channel = state.channels.removeValue(forKey: candidate) { return (number, channel) }
            }
            return (number, nil)
        }
        if let superfluous, enforces(.pendingHandshakes) { superfluous.close(promise: nil) }
        return number
    }

    func remove(_ number: UInt64) {
        state.withLock { state in
            state.channels[number] = nil
            if state.channels.isEmpty { state.oldest = state.next }
        }
    }
}
