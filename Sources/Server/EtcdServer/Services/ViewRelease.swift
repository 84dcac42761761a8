import EtcdApplier
import EtcdMVCC
import EtcdRPC
import NIOCore

/// Gives a ``HeldView`` its timeouts, and another step after each wait. Confined to the call's event loop once it is watched.
final class ViewRelease: @unchecked Sendable {
    private struct Watch {
        let eventLoop: any EventLoop
        var link: LinkProgress?
        let tooSlow: @Sendable () -> Void
        /// When the timeouts for the whole response and for a chunk began.
        var began: (whole: NIODeadline, chunk: NIODeadline)
    }

    private let reads: LargeReads
    private var held: HeldView?
    private var watched: Watch?
    private var resume: (@Sendable () -> Void)?

    init(_ view: StoreView, _ reads: LargeReads) {
        self.reads = reads
        held = HeldView(view, copies: reads.copies, quota: policy.rules.has(.keptView) ? reads.quota : 0)
    }

    private var policy: LoadPolicy { reads.memory.account.policy }

    var hasEnded: Bool { held == nil }

    /// Starts the timeouts, which run until ``end()``.
    func watch(on eventLoop: any EventLoop, link: LinkProgress?, tooSlow: @escaping @Sendable () -> Void) {
        watched = Watch(eventLoop: eventLoop, link: link, tooSlow: tooSlow, began: (eventLoop.now, eventLoop.now))
        reads.sweep(of: eventLoop).add(self)
    }

    func noteChunk() {
        guard let now = watched?.eventLoop.now else { return }
        watched?.began.chunk = now
        _ = watched?.link?.check()
    }

    func end() { (watched, held, resume) = (nil, nil, nil) }

    /// After a wait, `resume` is called.
    func nextStep(
        isWritable: Bool, bytes: Int, move: (StoreView) -> Bool, resume: @escaping @Sendable () -> Void
    ) -> HeldView.Step {
        let newest = reads.publisher.latest()
        let step = held?.nextStep(newest: newest, isWritable: isWritable, bytes: bytes, move: move) ?? .end
        if step == .end, !hasEnded { policy.ledger.note(.keptView) }
        self.resume = step == .wait ? resume : nil
        return step
    }

    fileprivate func visit(now: NIODeadline) {
        guard let began = watched?.began else { return }
        let isTooLong = LargeReads.timeouts.whole.map { now >= began.whole + $0 } ?? false
        if isTooLong || now >= began.chunk + LargeReads.timeouts.chunk {
            let hasMoved = watched?.link?.check() == true
            watched?.began.chunk = now
            if isTooLong || !hasMoved {
                watched?.began.whole = now
                if held?.timeOut() == true, policy.applies(.keptView), let ended = watched.take() {
                    return ended.tooSlow()
                }
            }
        }
        resume.take()?()
    }
}

/// Visits the ``ViewRelease``s of one event loop in turn. With a timer each, a crowd of them would keep the loop from its other calls.
final class ViewSweep: @unchecked Sendable {
    private struct Entry { weak var release: ViewRelease? }

    /// A few milliseconds of work.
    private static let visitsPerTick = 2_048

    private let eventLoop: any EventLoop
    private var entries = CircularBuffer<Entry>()
    private var isScheduled = false

    init(_ eventLoop: any EventLoop) { self.eventLoop = eventLoop }

    fileprivate func add(_ release: ViewRelease) {
        entries.append(Entry(release: release))
        schedule()
    }

    private func schedule() {
        guard !entries.isEmpty, !exchange(&isScheduled, with: true) else { return }
        eventLoop.scheduleTask(in: .milliseconds(HeldView.waitMilliseconds)) { [self] in tick() }
    }

    private func tick() {
        let now = eventLoop.now
        var (left, visits) = (entries.count, 0)
        while left > 0, visits < Self.visitsPerTick, let entry = entries.popFirst() {
            left -= 1
            guard let release = entry.release, !release.hasEnded else { continue }
            visits += 1
            entries.append(entry)
            release.visit(now: now)
        }
        isScheduled = false
        schedule()
    }
}
