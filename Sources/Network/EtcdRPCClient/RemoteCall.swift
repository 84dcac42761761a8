import EtcdMessages
import EtcdWireFormat

/// Receives what a server answers to a call, on the connection's event loop. The last is `finished`, exactly once.
package protocol CallObserver: AnyObject {
    /// A reply arrived, whole.
    func received(_ message: [UInt8])
    /// The call is over.
    func finished(_ outcome: CallOutcome)
}

/// How a call ended.
package enum CallOutcome: Sendable {
    /// The server says that it went well.
    case succeeded
    /// The server refused it, or the answer was lost.
    case failed(EtcdError)
    /// The server has not begun with it and never will, so that it can be made again without harm.
    case unprocessed(EtcdError)
}

/// A call on one connection. Belongs to the connection's event loop.
package final class RemoteCall {
    /// Who ended a call.
    package enum Ending: Sendable {
        /// The server, by gRPC's status.
        case status
        /// Something on the way, by an answer that is not gRPC.
        case http
        /// Nobody: the stream or the connection broke.
        case broken
    }

    package let observer: any CallObserver
    /// Known when the observer hears of the end.
    package internal(set) var ending = Ending.status
    /// Whether the connection's metadata go with it. It is the same for all calls of a method.
    package let carriesMetadata: Bool
    /// Grows with the bytes of replies, also of one that is not whole yet.
    package internal(set) var receivedBytes = 0
    /// Whether the observer has heard all that it will.
    var isOver = false
    /// Whether it waits until the server takes more calls.
    var isQueued = false
    /// The stream, 0 before it is opened and after it is over.
    var stream: Int32 = 0
    /// How many more bytes the server takes on the stream.
    var window = 0
    /// Framed requests that the server's windows hold back, from `waitingFrom` on.
    var waiting: [UInt8] = []
    var waitingFrom = 0
    /// Whether nothing follows what has been sent or waits.
    var isHalfClosed = false
    /// Whether the server has been told so.
    var hasEnded = false
    var reader = MessageReader()
    var head: ResponseHead?
    /// Received bytes that the server does not know to be taken yet.
    var taken = 0
    /// How many more bytes the server may send on the stream.
    var credit = ClientSession.Limit.callWindow
    /// Whether the observer wants no more messages for now.
    var isPaused = false
    /// What came meanwhile.
    var held: [UInt8] = []
    /// How much of it the observer has taken since.
    var heldFrom = 0
    /// How the call ended, while a paused observer still has messages to take.
    var outcome: CallOutcome?

    /// A call that tells `observer` what comes.
    package init(observer: any CallObserver, carriesMetadata: Bool = true) {
        self.observer = observer
        self.carriesMetadata = carriesMetadata
    }

    /// Whether the call has begun and is not over.
    package var isOpen: Bool { stream != 0 }
    /// How many bytes of requests wait for the server to take them.
    package var waitingBytes: Int { waiting.count - waitingFrom }
}
