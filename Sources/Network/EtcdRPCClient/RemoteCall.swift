import EtcdMessages
import EtcdWireFormat

/// Receives a call's responses, on the connection's event loop. The last callback is `finished`, exactly once.
package protocol CallObserver: AnyObject {
    /// A part of a response of `length` bytes arrived.
    func receiving(length: Int)
    /// A response arrived, whole.
    func received(_ message: [UInt8])
    /// The call is over.
    func finished(_ outcome: CallOutcome)
}

extension CallObserver {
    package func receiving(length: Int) {}
}

/// How a call ended.
package enum CallOutcome: Sendable {
    /// The server returned OK.
    case succeeded
    /// The server returned an error, or the response was lost.
    case failed(EtcdError)
    /// The server has not started it and never will, so it is safe to retry.
    case unprocessed(EtcdError)
}

/// A call on one connection. Confined to the connection's event loop.
package final class RemoteCall {
    /// What ended a call.
    package enum Ending: Sendable {
        /// The server, with a gRPC status.
        case status
        /// An intermediary, with a response that is not gRPC.
        case http
        /// Nobody: the stream or the connection broke.
        case broken
    }

    package var observer: any CallObserver
    /// Set before the observer is notified of the end.
    package internal(set) var ending = Ending.status
    /// Whether the connection's metadata go with it. It is the same for all calls of a method.
    package let carriesMetadata: Bool
    /// Counts the response bytes, including those of an incomplete message.
    package internal(set) var receivedBytes = 0
    /// Whether the observer has had its last callback.
    var isOver = false
    /// Whether it is queued behind the server's limit of concurrent streams.
    var isQueued = false
    /// The stream, 0 before it is opened and after it is over.
    var stream: Int32 = 0
    /// The stream's send window.
    var window = 0
    /// Whether it is among its session's senders.
    var awaitsTurn = false
    /// Framed requests that the server's windows hold back, from `waitingFrom` on.
    var waiting: [UInt8] = []
    var waitingFrom = 0
    /// Whether nothing follows what has been sent or waits.
    var isHalfClosed = false
    /// Whether END_STREAM has been sent.
    var hasEnded = false
    var reader = MessageReader()
    var head: ResponseHead?
    /// Consumed bytes not yet reported in a WINDOW_UPDATE.
    var taken = 0
    /// The stream's receive window.
    var credit = ClientSession.Limit.callWindow
    /// Whether the observer wants no more messages for now.
    var isPaused = false
    /// The bytes buffered meanwhile.
    var held: [UInt8] = []
    /// How many of them the observer has consumed since.
    var heldFrom = 0
    /// How the call ended, while a paused observer still has messages to take.
    var outcome: CallOutcome?

    /// A call that reports to `observer`.
    package init(observer: any CallObserver, carriesMetadata: Bool = true) {
        self.observer = observer
        self.carriesMetadata = carriesMetadata
    }

    /// Whether the call has begun and is not over.
    package var isOpen: Bool { stream != 0 }
    /// The request bytes that flow control holds back.
    package var waitingBytes: Int { waiting.count - waitingFrom }
}
