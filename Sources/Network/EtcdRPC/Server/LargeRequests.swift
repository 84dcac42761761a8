import NIOCore

/// Admits the large requests of one event loop in the order of their arrival, a few at a time.
///
/// A unary request is large if it exceeds the window of its stream. That window stays closed until the request is admitted, so
/// the rest waits with its client and not in this process. Then it opens for all of the rest, which saves round trips.
///
/// Confined to its event loop.
final class LargeRequests: @unchecked Sendable {
    /// No more are admitted while this many bytes are: a dozen of the largest requests, which keep a disk busy.
    static let room = 16 << 20
    /// A request takes room until its call ends, but no longer than this, so that stalled clients do not hold up others.
    static let longestStay = TimeAmount.seconds(1)
    /// A request asks for admission when this share of it has arrived. A prefix alone gets no place and no memory.
    static let shareBeforeAsking = 16

    private struct Request {
        var stream: ServerStream
        var bytes: Int
        var since = NIODeadline.distantFuture
    }

    private let eventLoop: any EventLoop
    private var waiting = CircularBuffer<Request>()
    private var admitted: [Request] = []
    private var admittedBytes = 0
    private var timer: Scheduled<Void>?

    init(eventLoop: any EventLoop) {
        self.eventLoop = eventLoop
    }

    /// Calls `stream.admit()`, now or when there is room for `bytes`.
    func add(_ stream: ServerStream, bytes: Int) {
        waiting.append(Request(stream: stream, bytes: bytes))
        admitWaiting()
    }

    /// The call of `stream` has ended.
    func remove(_ stream: ServerStream) {
        if let index = admitted.firstIndex(where: { $0.stream === stream }) {
            admittedBytes -= admitted.remove(at: index).bytes
        } else if let index = waiting.firstIndex(where: { $0.stream === stream }) {
            waiting.remove(at: index)
        }
        admitWaiting()
    }

    private func admitWaiting() {
        let now = eventLoop.now
        while let oldest = admitted.first, oldest.since + Self.longestStay <= now {
            admittedBytes -= admitted.removeFirst().bytes
        }
        while admittedBytes < Self.room, var next = waiting.popFirst() {
            next.since = now
            admitted.append(next)
            admittedBytes += next.bytes
            next.stream.admit()
        }
        if waiting.isEmpty {
            timer.take()?.cancel()
        } else if timer == nil, let oldest = admitted.first {
            timer = eventLoop.scheduleTask(deadline: oldest.since + Self.longestStay) { [self] in
                timer = nil
                admitWaiting()
            }
        }
    }
}
