package import EtcdMessages
internal import NIOCore

/// Uses a ``ForwardedExchange``, on the client's event loop.
package protocol ForwardedExchangeUser: AnyObject {
    /// Whether there is anything to send.
    var needsStream: Bool { get }
    /// A new stream has opened, and nothing has been sent on it yet.
    func opened()
    func received(_ message: [UInt8])
    /// A stream has ended for this reason. Another will be opened.
    func failed(_ error: EtcdClient.EtcdError)
}

/// The requests and responses of many programs on one stream, which is reopened at another member whenever it is lost.
package final class ForwardedExchange: LastingStreamUser {
    private let fields: [(String, String)]
    private let method: EtcdMethod
    private let forwarder: Forwarder
    private unowned let user: any ForwardedExchangeUser
    /// The number of requests awaiting their response.
    private var unanswered = 0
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
    package func send(_ message: [UInt8]) {
        unanswered += 1
        stream.send(message)
    }

    package func flush() { stream.flush() }

    /// Ends the stream and opens no other.
    package func close() { stream.close() }

    var needsStream: Bool { user.needsStream }
    var responseTimeout: TimeAmount? { unanswered > 0 ? Link.minimumTimeout * 2 : nil }

    func opened() {
        unanswered = 0
        user.opened()
    }

    func received(_ message: [UInt8]) {
        unanswered -= 1
        user.received(message)
        if unanswered > 0 { stream.flush() }
    }

    func lost() {}
    func failed(_ error: EtcdMessages.EtcdError) { user.failed(EtcdError(error)) }
    func refused(_ error: any Error) {}
}
