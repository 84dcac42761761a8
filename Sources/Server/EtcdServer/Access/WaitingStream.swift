import EtcdAPI
import EtcdRPC

/// A stream whose client has just logged in at another member. From its first request on, it waits until this member knows the token.
///
/// Used only on its event loop.
final class WaitingStream: StreamHandler, @unchecked Sendable {
    private let call: StreamCall
    private let method: EtcdMethod
    private let batchers: RequestBatchers
    /// Until the wait begins.
    private var open: (() -> any StreamHandler)?
    private var inner: (any StreamHandler)?
    private var messages: [[UInt8]] = []
    private var isPaused = false
    private var isHalfClosed = false
    private var isOver = false

    init(_ call: StreamCall, _ method: EtcdMethod, _ batchers: RequestBatchers, open: @escaping () -> any StreamHandler)
    {
        self.call = call
        self.method = method
        self.batchers = batchers
        self.open = open
    }

    private func awaitToken() {
        guard let taken = open.take() else { return }
        nonisolated(unsafe) let open = taken
        batchers.whenTokenIsKnown(call, retrying: AuthGuard.retry(method, messages.first ?? [])) { [self] error in
            if let error { call.finish(Status(error)) } else { begin(open) }
        }
        guard inner == nil else { return }
        // At most one flow-control window of requests can still arrive.
        isPaused = true
        call.pauseReading()
    }

    private func begin(_ open: () -> any StreamHandler) {
        guard !isOver else { return }
        let inner = open()
        self.inner = inner
        for message in messages { inner.received(message) }
        messages = []
        if isHalfClosed { inner.halfClosed() }
        if isPaused { call.resumeReading() }
    }

    func received(_ message: [UInt8]) {
        if let inner { return inner.received(message) }
        messages.append(message)
        awaitToken()
    }

    func halfClosed() {
        if let inner { return inner.halfClosed() }
        isHalfClosed = true
        awaitToken()
    }

    func cancelled(_ reason: CancelReason) {
        (isOver, open) = (true, nil)
        inner?.cancelled(reason)
    }

    func writable() { inner?.writable() }
}
