import EtcdMVCC
import NIOCore

/// Decides when a chunked read stops waiting for its client and queues the rest, as etcd always does. Its view would keep the pages
/// that a compaction frees, and the file would grow towards its quota instead.
///
/// Confined to the call's event loop once it waits.
final class ReadAhead: @unchecked Sendable {
    /// Well within the time for which a compaction waits for a reader.
    private static let interval = TimeAmount.milliseconds(100)

    private let reads: LargeReads
    /// A later compaction frees pages of the view.
    private let compactedRevision: Int64
    private var isWaiting = false
    private(set) var isOn = false

    init(_ view: StoreView, _ reads: LargeReads) {
        self.reads = reads
        compactedRevision = view.isCompacting ? .min : view.compactedRevision
    }

    /// The client takes no more for now, and at most `bytes` are left. Calls `resume` later, unless this is released before.
    func wait(on eventLoop: any EventLoop, bytes: Int, resume: @escaping @Sendable () -> Void) {
        guard !exchange(&isWaiting, with: true) else { return }
        eventLoop.scheduleTask(in: Self.interval) { [weak self] in
            guard let self else { return }
            isWaiting = false
            // Below half of the budget no other read waits.
            let hasRoom = reads.memory.budget.used + bytes <= reads.memory.limit / 2
            isOn = hasRoom && reads.publisher.latest().compactedRevision > compactedRevision
            resume()
        }
    }
}
