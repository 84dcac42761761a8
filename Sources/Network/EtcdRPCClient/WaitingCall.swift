import EtcdMessages
import NIOCore

#if canImport(Glibc)
    import Glibc
    private let stream = Int32(SOCK_STREAM.rawValue)
#elseif canImport(Musl)
    import Musl
    private let stream = SOCK_STREAM
#else
    import Darwin
    private let stream = SOCK_STREAM
#endif

/// One call on a connection of its own, for which the calling thread waits. A process that lives for a single call has
/// its response before it would have started threads for more.
package final class WaitingCall: CallObserver {
    private var reply: [UInt8]?
    private var outcome: CallOutcome?
    private let descriptor: Int32
    private let deadline: ContinuousClock.Instant

    /// Makes the call at an address that needs no name server. The outcome is that of ``CallObserver/finished(_:)``; nil if no
    /// server at `address` has got it.
    package static func make(
        _ method: EtcdMethod, _ request: [UInt8], address: String, port: Int, userAgent: String, within limit: Duration
    ) -> (outcome: CallOutcome, reply: [UInt8]?)? {
        guard let call = WaitingCall(address, port, deadline: .now + limit) else { return nil }
        defer { close(call.descriptor) }
        return call.run(method, request, authority: "\(address):\(port)", userAgent).map { ($0, call.reply) }
    }

    private init?(_ address: String, _ port: Int, deadline: ContinuousClock.Instant) {
        self.deadline = deadline
        var target = sockaddr_in()
        target.sin_family = sa_family_t(AF_INET)
        target.sin_port = in_port_t(truncatingIfNeeded: port).bigEndian
        guard inet_pton(AF_INET, address, &target.sin_addr) == 1 else { return nil }
        descriptor = socket(AF_INET, stream, 0)
        guard descriptor >= 0 else { return nil }
        var isOn: Int32 = 1
        setsockopt(descriptor, Int32(IPPROTO_TCP), TCP_NODELAY, &isOn, socklen_t(MemoryLayout<Int32>.size))
        _ = fcntl(descriptor, F_SETFL, O_NONBLOCK)
        let began = withUnsafePointer(to: &target) { target in
            target.withMemoryRebound(to: sockaddr.self, capacity: 1) {
                connect(descriptor, $0, socklen_t(MemoryLayout<sockaddr_in>.size))
            }
        }
        guard began == 0 || (errno == EINPROGRESS && wait(for: POLLOUT)) else {
            close(descriptor)
            return nil
        }
        var failure: Int32 = 0
        var size = socklen_t(MemoryLayout<Int32>.size)
        getsockopt(descriptor, SOL_SOCKET, SO_ERROR, &failure, &size)
        guard failure == 0 else {
            close(descriptor)
            return nil
        }
    }

    /// Waits until the socket is ready for `events`. Returns false when the time is up.
    private func wait(for events: Int32) -> Bool {
        while true {
            let left = deadline - .now
            guard left > .zero else { return false }
            var polled = pollfd(fd: descriptor, events: Int16(events), revents: 0)
            let (seconds, attoseconds) = left.components
            let milliseconds = min(seconds, 1_000_000) * 1_000 + attoseconds / 1_000_000_000_000_000 + 1
            let ready = poll(&polled, 1, Int32(milliseconds))
            if ready > 0 { return true }
            guard ready == 0 || errno == EINTR else { return false }
        }
    }

    private func run(_ method: EtcdMethod, _ request: [UInt8], authority: String, _ userAgent: String) -> CallOutcome? {
        let session = ClientSession(scheme: "http", authority: authority, userAgent: userAgent)
        let call = RemoteCall(observer: self)
        var isSent = false
        var input = ByteBufferAllocator().buffer(capacity: 64 << 10)
        while outcome == nil {
            // Only after the server's SETTINGS: a proxy takes a connection whether a member serves behind it or not.
            if session.isReady, !exchange(&isSent, with: true) {
                session.open(call, path: method.path)
                session.send(request, on: call, isLast: true)
            }
            if let output = session.takeOutput() {
                guard write(output) else { break }
                session.reuse(output)
            }
            guard !session.isOver, wait(for: POLLIN) else { break }
            input.clear()
            let count = input.writeWithUnsafeMutableBytes(minimumWritableBytes: 64 << 10) {
                max(0, recv(descriptor, $0.baseAddress, $0.count, 0))
            }
            guard count > 0 else { break }
            session.receive(input)
        }
        if let outcome { return outcome }
        let isLate = deadline <= .now
        guard isSent || isLate else { return nil }
        return .failed(
            isLate
                ? EtcdError(.deadlineExceeded, "context deadline exceeded")
                : EtcdError(.unavailable, "the connection was lost"))
    }

    private func write(_ output: ByteBuffer) -> Bool {
        var rest = output.readableBytesView
        while !rest.isEmpty {
            let sent = rest.withUnsafeBytes { send(descriptor, $0.baseAddress, $0.count, Int32(MSG_NOSIGNAL)) }
            if sent > 0 {
                rest = rest.dropFirst(sent)
            } else {
                guard errno == EAGAIN || errno == EINTR, wait(for: POLLOUT) else { return false }
            }
        }
        return true
    }

    package func received(_ message: [UInt8]) { reply = message }
    package func finished(_ outcome: CallOutcome) { self.outcome = outcome }
}
