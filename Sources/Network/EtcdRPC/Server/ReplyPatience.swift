import NIOCore

/// Limits how long a client may take to read a reply that is sent in pieces, where the source of the reply cannot be
/// kept open forever.
///
/// Belongs to one event loop.
public final class ReplyPatience: @unchecked Sendable {
    /// How long a client may take.
    public struct Limits: Sendable {
        /// From one piece to the next.
        public var piece: TimeAmount
        /// For all pieces together; nil when only ``piece`` counts.
        public var whole: TimeAmount?

        /// Limits for each piece and for all of them.
        public init(piece: TimeAmount, whole: TimeAmount? = nil) {
            self.piece = piece
            self.whole = whole
        }
    }

    private let eventLoop: any EventLoop
    private let limits: Limits
    private let started: NIODeadline
    private var last: NIODeadline
    private var timer: Scheduled<Void>?

    /// Begins now. `tooSlow` is called once if the client is too slow, unless ``end()`` was called before.
    public init(_ eventLoop: any EventLoop, _ limits: Limits, tooSlow: @escaping @Sendable () -> Void) {
        self.eventLoop = eventLoop
        self.limits = limits
        started = eventLoop.now
        last = started
        watch(tooSlow)
    }

    private var due: NIODeadline {
        let next = last + limits.piece
        return limits.whole.map { min(next, started + $0) } ?? next
    }

    private func watch(_ tooSlow: @escaping @Sendable () -> Void) {
        timer = eventLoop.scheduleTask(deadline: due) { [weak self] in
            guard let self else { return }
            if eventLoop.now >= due { tooSlow() } else { watch(tooSlow) }
        }
    }

    /// A piece was taken.
    public func note() { last = eventLoop.now }

    /// Everything was taken, or the client is gone.
    public func end() {
        timer?.cancel()
        timer = nil
    }
}
