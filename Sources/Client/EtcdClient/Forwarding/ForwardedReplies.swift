package import EtcdMessages
internal import NIOCore

/// Receives the responses of a ``ForwardedReplies``, on the client's event loop.
package protocol ForwardedRepliesReceiver: AnyObject {
    func received(reply: [UInt8])
    /// The call has ended; `error` is nil on success.
    func finished(_ error: EtcdClient.EtcdError?)
}

/// A server-streaming call forwarded for another program.
package final class ForwardedReplies {
    private let call: Call

    /// Starts the call, adding `fields` to the connection's metadata.
    package init(
        _ method: EtcdMethod, _ request: [UInt8], fields: [(String, String)], over forwarder: Forwarder,
        to receiver: any ForwardedRepliesReceiver
    ) {
        call = forwarder.prepare(method, request, fields: fields, isRepeatable: false, deadline: nil)
        call.streaming = { [weak receiver] in receiver?.received(reply: $0) }
        call.start { [weak receiver] result in
            switch result {
            case .success: receiver?.finished(nil)
            // The receiver itself caused any cancellation.
            case .failure(let error): if let error = error as? EtcdError { receiver?.finished(error) }
            }
        }
        forwarder.flush()
    }

    /// Applies back-pressure to the member.
    package func pause() { call.pause() }
    /// Lifts the back-pressure.
    package func resume() { call.resume() }
    /// Cancels the call.
    package func cancel() { call.cancel() }
}
