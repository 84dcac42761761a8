import Glibc
import NIOCore
import NIOPosix

extension ServerBootstrap {
    /// Makes the listener pause before it accepts again when the process or the system has run out of sockets.
    ///
    /// The connection that could not be accepted stays in the system's queue, which reports it again at once. Without a
    /// pause the event loop would do nothing else until a descriptor is closed.
    public func pausingWhenExhausted() -> ServerBootstrap { pausingWhenExhausted { [] } }

    /// The same for a listener with further `handlers`, since a bootstrap has only one initializer.
    package func pausingWhenExhausted(_ handlers: @escaping @Sendable () -> [any ChannelHandler]) -> ServerBootstrap {
        serverChannelInitializer { channel in
            channel.eventLoop.makeCompletedFuture {
                try channel.pipeline.syncOperations.addHandler(
                    AcceptBackoffHandler(backoffProvider: AcceptPause.length(after:)))
                try channel.pipeline.syncOperations.addHandlers(handlers())
            }
        }
    }
}

/// How long a listener waits after an error.
enum AcceptPause {
    /// Go's listeners wait between 5 milliseconds and a second.
    static let length = TimeAmount.milliseconds(100)

    /// Returns nil if the next connection may be accepted at once, because the error concerns only this one.
    static func length(after error: IOError) -> TimeAmount? {
        switch error.errnoCode {
        case EMFILE, ENFILE, ENOBUFS, ENOMEM: length
        default: nil
        }
    }
}
