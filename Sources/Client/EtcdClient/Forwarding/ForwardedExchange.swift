package import EtcdMessages
internal import NIOCore

/// Uses a ``ForwardedExchange``, on the client's event loop.
package protocol ForwardedExchangeUser: AnyObject {
    /// Whether any request awaits its response.
    var needsStream: Bool { get }
    /// A new stream has opened, and nothing has been sent on it yet.
    func opened()
    /// The present stream is too slow. It stays open beside the next, under this name, until ``forget(_:)``.
    func superseded(_ stream: ObjectIdentifier)
    func forget(_ stream: ObjectIdentifier)
    func received(_ message: [UInt8], late stream: ObjectIdentifier?)
    /// A stream has ended for this reason. Another will be opened.
    func failed(_ error: EtcdClient.EtcdError)
}

/// The requests and responses of many programs on one stream, which is reopened at another member whenever it is lost.
package final class ForwardedExchange: LateAnswerUser {
    private let fields: [(String, String)]
    private let method: EtcdMethod
    private let forwarder: Forwarder
    /// It may end within any of its calls.
    private weak var user: (any ForwardedExchangeUser)?
    private lazy var stream = LastingStream(method, fields: fields, engine: forwarder.engine, user: self)

    /// Exchanges messages for `user` on streams with the metadata `fields`.
    package init(
        _ method: EtcdMethod, fields: [(String, String)], over forwarder: Forwarder, for user: any ForwardedExchangeUser
    ) {
        self.method = method
        self.fields = fields
        self.forwarder = forwarder
        self.user = user
    }

    /// Opens the stream if it is needed and not open.
    package func open() { stream.open() }
    /// Writes `message`, if there is a stream. ``flush()`` sends it.
    package func send(_ message: [UInt8]) { stream.send(message) }
    package func flush() { stream.flush() }

    /// Ends the stream and opens no other.
    package func close() { stream.close() }

    var needsStream: Bool { user?.needsStream ?? false }
    var responseTimeout: TimeAmount? { needsStream ? Link.minimumTimeout * 2 : nil }

    func opened() { user?.opened() }

    func received(_ message: [UInt8]) {
        user?.received(message, late: nil)
        if needsStream { stream.flush() }
    }

    func received(_ message: [UInt8], late stream: ObjectIdentifier) { user?.received(message, late: stream) }
    func superseded(_ stream: ObjectIdentifier) { user?.superseded(stream) }
    func forget(_ stream: ObjectIdentifier) { user?.forget(stream) }
    func lost() {}
    func failed(_ error: EtcdMessages.EtcdError) { user?.failed(EtcdError(error)) }
    func refused(_ error: any Error) {}
}
