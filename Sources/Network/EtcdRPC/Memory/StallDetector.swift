import NIOCore
import Synchronization

/// Notices a client that holds memory for which others wait, and neither sends nor reads what it is for. While nobody
/// waits, a client may be as slow as it likes.
///
/// Confined to its event loop.
final class StallDetector: @unchecked Sendable {
    /// Moving this many bytes is progress; a trickle is not.
    static let progress = 64 << 10

    /// The same for all senders together. Clients that share a thin link are each slow, but the memory is of no more use
    /// to others, who would send through that link too. It does not count for one that has sent nothing at all.
    private static let jointProgress = 2 << 20

    /// How long a reader's progress may wait for its link. Clients that share a thin one are each slow, through no fault of theirs. But
    /// so is a host that has vanished.
    static let maximumLinkWait = 60

    private let budget: SharedBudget
    private let isSending: Bool
    /// The budget's count of arrived bytes at the last joint progress.
    private var arrived = 0
    private let connection: UInt64
    private let seconds: Int
    private let eventLoop: any EventLoop
    private var timer: Scheduled<Void>?
    private var moved = 0
    /// Counted by a timer and not read from the clock, so that a pause of the server is not held against clients.
    private var idleSeconds = 0
    /// The seconds that went into the link instead.
    private var linkSeconds = 0
    private var onStall: (() -> Void)?
    /// Called once a second while the server waits for the client.
    var onSecond: (() -> Void)?
    /// Reads the `TCPInfo` of a reader's connection.
    var link: (() -> (time: UInt64, acknowledged: UInt64))?
    private var lastLinkTime: UInt64 = 0
    /// The bytes that the reader had acknowledged when that last counted as progress.
    private var acknowledged: UInt64 = 0

    /// - Parameter isSending: whether the memory is for requests. Then the progress of all senders counts for each.
    init(_ budget: SharedBudget, connection: UInt64, seconds: Int, isSending: Bool, on eventLoop: any EventLoop) {
        self.isSending = isSending
        self.budget = budget
        self.connection = connection
        self.seconds = seconds
        self.eventLoop = eventLoop
    }

    /// Sets what happens to a stalled client, until ``stop()``.
    func start(_ onStall: @escaping () -> Void) { self.onStall = onStall }

    func stop() {
        (onStall, onSecond, link) = (nil, nil, nil)
        timer.take()?.cancel()
    }

    /// Whether the server is waiting for the client.
    var isHolding = false {
        didSet {
            if !isHolding { (moved, idleSeconds, linkSeconds) = (0, 0, 0) }
            if isHolding, !oldValue { arrived = budget.arrived.load(ordering: .relaxed) }
            schedule()
        }
    }

    func note(moved count: Int) {
        guard isHolding else { return }
        if isSending { budget.arrived.wrappingAdd(count, ordering: .relaxed) }
        moved += count
        if moved >= Self.progress { (moved, idleSeconds, linkSeconds) = (0, 0, 0) }
    }

    private func countSecond() {
        guard let (time, total) = link?() else { return idleSeconds += 1 }
        // A large send buffer takes nothing for a long time, although the client reads from it.
        if total >= acknowledged + UInt64(Self.progress) {
            acknowledged = total
            note(moved: Self.progress)
        }
        // A proxy hides a full link, so one is assumed unless the reader keeps others out with more than its share.
        let waitedForLink =
            time > exchange(&lastLinkTime, with: time) + 500_000 || budget.used < budget.limit
            || budget.isWithinShare(connection)
        if waitedForLink, linkSeconds < Self.maximumLinkWait { linkSeconds += 1 } else { idleSeconds += 1 }
    }

    private func schedule() {
        guard isHolding, timer == nil, onStall != nil else { return }
        timer = eventLoop.scheduleTask(in: .seconds(1)) { [self] in
            timer = nil
            guard isHolding else { return }
            onSecond?()
            countSecond()
            let total = budget.arrived.load(ordering: .relaxed)
            if moved > 0, total &- arrived >= Self.jointProgress { (arrived, moved, idleSeconds) = (total, 0, 0) }
            // A sender loses only its grants, and behind a proxy those who wait for them share its connection.
            if idleSeconds > seconds, budget.isWanted(byOthersThan: isSending ? nil : connection) { onStall?() }
            schedule()
        }
    }
}
