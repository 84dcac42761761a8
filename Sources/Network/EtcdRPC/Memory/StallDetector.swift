import NIOCore

/// Notices a client that holds memory for which others wait, and neither sends nor reads what it is for. While nobody
/// waits, a client may be as slow as it likes.
///
/// Confined to its event loop.
final class StallDetector: @unchecked Sendable {
    /// Moving this many bytes is progress; a trickle is not.
    private static let progress = 64 << 10

    private let budget: SharedBudget
    private let connection: UInt64
    private let seconds: Int
    private let eventLoop: any EventLoop
    private var timer: Scheduled<Void>?
    private var moved = 0
    /// Counted by a timer and not read from the clock, so that a pause of the server is not held against clients.
    private var idleSeconds = 0
    private var onStall: (() -> Void)?

    init(_ budget: SharedBudget, connection: UInt64, seconds: Int, on eventLoop: any EventLoop) {
        self.budget = budget
        self.connection = connection
        self.seconds = seconds
        self.eventLoop = eventLoop
    }

    /// Sets what happens to a stalled client, until ``stop()``.
    func start(_ onStall: @escaping () -> Void) { self.onStall = onStall }

    func stop() {
        onStall = nil
        timer.take()?.cancel()
    }

    /// Whether the server is waiting for the client.
    var isHolding = false {
        didSet {
            if !isHolding { (moved, idleSeconds) = (0, 0) }
            schedule()
        }
    }

    func note(moved count: Int) {
        moved += count
        if moved >= Self.progress { (moved, idleSeconds) = (0, 0) }
    }

    private func schedule() {
        guard isHolding, timer == nil, onStall != nil else { return }
        timer = eventLoop.scheduleTask(in: .seconds(1)) { [self] in
            timer = nil
            guard isHolding else { return }
            idleSeconds += 1
            if idleSeconds > seconds, budget.isWanted(byOthersThan: connection) { onStall?() }
            schedule()
        }
    }
}
