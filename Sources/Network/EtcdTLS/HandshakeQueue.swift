import NIOCore

/// Lets the handshakes of one event loop take turns with its other work. Each costs up to milliseconds for its signature, so a crowd's
/// would otherwise hold up renewals and heartbeats for seconds. Confined to that loop.
final class HandshakeQueue: @unchecked Sendable {
    /// Handshakes go on for this long, or for as long as the other work took, so that neither starves.
    static let slice = TimeAmount.milliseconds(5)
    /// Other work that took longer was probably a pause of the process, after which renewals are urgent.
    static let maximumSlice = TimeAmount.milliseconds(100)
    /// A task that is due at once would run before the loop has looked at its sockets.
    static let pause = TimeAmount.microseconds(100)

    private let loop: any EventLoop
    private let clock: () -> NIODeadline
    private var waiting = CircularBuffer<() -> Void>()
    /// What is left of this turn.
    private var left = slice
    /// Whether the next handshake has to wait.
    private(set) var isPaused = false

    init(_ loop: any EventLoop, clock: (() -> NIODeadline)? = nil) {
        self.loop = loop
        self.clock = clock ?? { loop.now }
    }

    func run(_ handshake: @escaping () -> Void) {
        waiting.append(handshake)
        if !isPaused { work() }
    }

    private func work() {
        while left > .zero, let handshake = waiting.popFirst() {
            let start = clock()
            handshake()
            left -= clock() - start
        }
        guard left <= .zero else { return left = min(left, Self.slice) }
        isPaused = true
        loop.scheduleTask(in: Self.pause) { [self, start = clock()] in
            (isPaused, left) = (false, min(max(Self.slice, clock() - start), Self.maximumSlice))
            work()
        }
    }
}
