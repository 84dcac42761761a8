import EtcdRPC
import Synchronization

/// Streams that a guard has let in, and must be able to end when its condition no longer holds.
final class OpenStreams: Sendable {
    private struct Entry {
        weak var stream: EndableStream?
    }

    private let state = Mutex<(streams: [UInt64: Entry], last: UInt64)>(([:], 0))

    /// The handler that takes the place of `handler`.
    func add(_ handler: any StreamHandler, of call: StreamCall) -> any StreamHandler {
        let id = state.withLock { state in
            state.last += 1
            return state.last
        }
        let stream = EndableStream(handler, call: call) { [self] in state.withLock { $0.streams[id] = nil } }
        state.withLock { $0.streams[id] = Entry(stream: stream) }
        return stream
    }

    /// May be called from any thread.
    func endAll(with status: Status) {
        let ended = state.withLock { state -> [EndableStream] in
            guard !state.streams.isEmpty else { return [] }
            defer { state.streams = [:] }
            return state.streams.values.compactMap(\.stream)
        }
        for stream in ended { stream.end(with: status) }
    }
}

/// Used only on its event loop, except for ``end(with:)``.
private final class EndableStream: StreamHandler, @unchecked Sendable {
    private let inner: any StreamHandler
    private let call: StreamCall
    private let forget: @Sendable () -> Void
    private var isOver = false

    init(_ inner: any StreamHandler, call: StreamCall, forget: @escaping @Sendable () -> Void) {
        self.inner = inner
        self.call = call
        self.forget = forget
    }

    deinit { forget() }

    func received(_ message: [UInt8]) { if !isOver { inner.received(message) } }
    func halfClosed() { if !isOver { inner.halfClosed() } }
    func writable() { if !isOver { inner.writable() } }

    func cancelled(_ reason: CancelReason) {
        guard !isOver else { return }
        isOver = true
        inner.cancelled(reason)
    }

    func end(with status: Status) {
        call.eventLoop.execute { [self] in
            guard !isOver, !call.isCancelled else { return }
            cancelled(.refused(status))
            call.finish(status)
        }
    }
}
