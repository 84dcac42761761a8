package import EtcdMessages
internal import NIOCore

/// Gets what a ``ForwardedReplies`` brings, on the client's event loop.
package protocol ForwardedRepliesReceiver: AnyObject {
    func received(reply: [UInt8])
    /// The call is over, without an error if that is nil.
    func finished(_ error: EtcdClient.EtcdError?)
}

/// A call of another program that is answered by a stream.
package final class ForwardedReplies {
    private let call: Call

    /// Makes the call. Its head has `fields` besides the connection's.
    package init(
        _ method: EtcdMethod, _ request: [UInt8], fields: [(String, String)], over forwarder: Forwarder,
        to receiver: any ForwardedRepliesReceiver
    ) {
        call = forwarder.prepare(method, request, fields: fields, isRepeatable: false, deadline: nil)
        call.streaming = { [weak receiver] in receiver?.received(reply: $0) }
        call.start { [weak receiver] result in
            switch result {
            case .success: receiver?.finished(nil)
            // A cancellation is the receiver's own doing.
            case .failure(let error): if let error = error as? EtcdError { receiver?.finished(error) }
            }
        }
        forwarder.flush()
    }

    /// Lets the member wait before it sends more.
    package func pause() { call.pause() }
    /// Lets the member go on.
    package func resume() { call.resume() }
    /// Whoever asked has given up.
    package func cancel() { call.cancel() }
}
