import EtcdBudget
import NIOCore

/// A connection, as the holder of memory for requests or for responses.
struct MemoryHolder {
    /// How many bytes the client has sent or read so far.
    var movedBytes: () -> Int
    /// How many of those are progress now.
    var step: () -> Int = { HolderProgress.step }
    /// Is called once a second, and returns how many bytes it holds for calls that have stalled.
    var countSecond: (_ isConnectionStalled: Bool) -> Int
    /// Takes its memory by `rule`. Returns false if it has nothing to lose after all.
    var evict: (_ rule: LoadRule, _ isConnectionStalled: Bool) -> Bool
}

/// Follows the progress of one connection while it holds memory, and tells the ``Evictor`` what the connection could lose.
///
/// Confined to its event loop.
final class StallDetector: @unchecked Sendable {
    let connection: UInt64
    let eventLoop: any EventLoop
    private let evictor: Evictor
    private var holder: MemoryHolder?
    private var timer: Scheduled<Void>?
    /// Nil until the connection has held memory at the end of a second. Most hold it for much less.
    private var progress: HolderProgress?
    /// What the evictor knows.
    private(set) var holding = Holders.Holding()

    init(_ evictor: Evictor, connection: UInt64, on eventLoop: any EventLoop) {
        self.evictor = evictor
        self.connection = connection
        self.eventLoop = eventLoop
    }

    /// Keeps `holder` until ``stop()``.
    func start(_ holder: MemoryHolder) { self.holder = holder }

    func stop() {
        (holder, isHolding) = (nil, false)
        timer.take()?.cancel()
    }

    /// Whether the server is waiting for the client.
    var isHolding = false {
        didSet {
            guard !isHolding else { return schedule() }
            progress = nil
            if holding != Holders.Holding() { report(Holders.Holding()) }
        }
    }

    /// Sets the bytes that count against the connection in an overflow.
    func note(excess: Int) { if holder != nil { report(Holders.Holding(stalled: holding.stalled, excess: excess)) } }

    func evict(by rule: LoadRule) {
        holding = Holders.Holding()
        guard isHolding, let holder else { return }
        guard holder.evict(rule, progress?.isStalled(total: holder.movedBytes(), step: holder.step()) ?? false) else {
            return
        }
        evictor.ledger.note(rule)
        progress = nil
    }

    private func report(_ next: Holders.Holding) {
        holding = next
        evictor.note(next, of: self)
    }

    private func schedule() {
        guard isHolding, timer == nil, holder != nil else { return }
        timer = eventLoop.scheduleTask(in: .seconds(1)) { [self] in
            timer = nil
            guard isHolding, let holder else { return }
            let (total, step) = (holder.movedBytes(), holder.step())
            progress?.countSecond(total: total, step: step)
            if progress == nil { progress = HolderProgress(total: total) }
            let stalled = holder.countSecond(progress?.isStalled(total: total, step: step) ?? false)
            report(Holders.Holding(stalled: stalled, excess: holding.excess))
            schedule()
        }
    }
}
