import CEtcdShims
import Glibc

/// A client connection and its connection to an endpoint. Each direction closes separately, so a client that has
/// half-closed still receives the response.
final class RelayedConnection {
    /// The chunk size. At most one chunk is buffered for a blocked receiver; meanwhile the sender is not read.
    static let chunkSize = 64 << 10
    /// How many chunks one connection relays before yielding to others.
    private static let turn = 16

    /// One of the two sockets.
    struct Socket {
        var descriptor: Int32
        var canRead = false
        var canWrite = true
        /// Whether epoll has reported a hang-up or an error, which the next read will find.
        var isEnding = false
        /// Whether it has reached EOF.
        var hasEnded = false
        /// Bytes from the other socket that could not be written yet.
        var waiting: ArraySlice<UInt8> = []
        /// Whether its write side was shut down, after EOF on the other socket.
        var isShutDown = false

        mutating func note(_ events: UInt32) {
            let ends = EPOLLRDHUP.rawValue | EPOLLHUP.rawValue | EPOLLERR.rawValue
            if events & ends != 0 { isEnding = true }
            if events & (EPOLLIN.rawValue | ends) != 0 { canRead = true }
            if events & (EPOLLOUT.rawValue | ends) != 0 { canWrite = true }
        }
    }

    /// The attempt to connect to an endpoint.
    struct Attempt {
        var endpoint: Int
        var tried: [Int]
        var addresses: ArraySlice<GatewayAddress>
        var deadline: Int64
        /// The number of the lookup that it waits for.
        var lookup: Int?
        /// The sockets that are connecting; the first to succeed is taken.
        var racing: [Int32] = []
        /// When the next address joins them.
        var nextAt: Int64 = 0
    }

    enum Progress {
        case waits, goesOn, isOver
    }

    var client: Socket
    var server = Socket(descriptor: -1)
    /// Nil once connected to an endpoint.
    var attempt: Attempt?

    init(client descriptor: Int32) { client = Socket(descriptor: descriptor) }

    /// Relays as much as possible without blocking.
    func move(_ buffer: UnsafeMutableRawBufferPointer) -> Progress {
        let there = Self.move(from: &client, to: &server, buffer)
        let back = Self.move(from: &server, to: &client, buffer)
        if there == .isOver || back == .isOver || client.isShutDown && server.isShutDown { return .isOver }
        return there == .goesOn || back == .goesOn ? .goesOn : .waits
    }

    private static func move(
        from sender: inout Socket, to receiver: inout Socket, _ buffer: UnsafeMutableRawBufferPointer
    ) -> Progress {
        for _ in 0..<turn {
            if !receiver.waiting.isEmpty {
                guard receiver.canWrite else { return .waits }
                let sent = receiver.waiting.withUnsafeBytes { send(receiver.descriptor, $0) }
                guard let sent else { return .isOver }
                receiver.waiting.removeFirst(sent)
                guard receiver.waiting.isEmpty else {
                    receiver.canWrite = false
                    return .waits
                }
                receiver.waiting = []
            }
            if sender.hasEnded {
                if !receiver.isShutDown { shutdown(receiver.descriptor, Int32(SHUT_WR)) }
                receiver.isShutDown = true
                return .waits
            }
            guard sender.canRead else { return .waits }
            let count = recv(sender.descriptor, buffer.baseAddress, buffer.count, 0)
            if count > 0 {
                // A short read has drained the socket, unless EOF follows.
                if count < buffer.count, !sender.isEnding { sender.canRead = false }
                let chunk = UnsafeRawBufferPointer(rebasing: buffer[..<count])
                guard let sent = send(receiver.descriptor, chunk) else { return .isOver }
                if sent < count {
                    receiver.waiting = Array(chunk[sent...])[...]
                    receiver.canWrite = false
                }
            } else if count == 0 {
                sender.hasEnded = true
            } else if errno == EAGAIN {
                sender.canRead = false
            } else if errno != EINTR {
                return .isOver
            }
        }
        return .goesOn
    }

    /// The number of bytes sent; nil if the socket has failed.
    private static func send(_ descriptor: Int32, _ bytes: UnsafeRawBufferPointer) -> Int? {
        while true {
            let sent = Glibc.send(descriptor, bytes.baseAddress, bytes.count, Int32(MSG_NOSIGNAL))
            if sent >= 0 { return sent }
            if errno == EAGAIN { return 0 }
            if errno != EINTR { return nil }
        }
    }

    func close() {
        Glibc.close(client.descriptor)
        if server.descriptor >= 0 { Glibc.close(server.descriptor) }
        for descriptor in attempt?.racing ?? [] { Glibc.close(descriptor) }
    }
}
