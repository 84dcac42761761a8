import EtcdMVCC
import EtcdRPC
import NIOCore

/// Gets a chunked read off its view once a compaction frees pages of that, or the client is slow. The file would grow towards its
/// quota instead, for as long as the client takes.
///
/// The read goes on in the newest view. If its revision is compacted there, the rest of its response is queued at once, as etcd
/// always does. Only a read that can do neither ends: by a timeout, or before it would cause NOSPACE.
/// Confined to the call's event loop from the first chunk on.
final class ViewRelease: @unchecked Sendable {
    /// Well within the time for which a compaction waits for a reader.
    private static let interval = TimeAmount.milliseconds(100)

    /// A read that keeps freed pages ends if the file grows this near to the quota: over a second of the largest clusters' writes.
    private static let quotaMargin = 64 << 20

    private let reads: LargeReads
    private let connection: UInt64
    private let maximumQueued: Int
    /// A later compaction frees pages of the view.
    private var compactedRevision: Int64
    /// The view keeps no more than this.
    private var fileSize: Int
    private var tooSlow: (@Sendable () -> Void)?
    private var isWaiting = false
    /// Whether a timeout has passed on this view. The next one ends the read.
    private var isOverdue = false
    private var timeout: ResponseTimeout?
    private var link: LinkProgress?
    /// For the chunks that are not queued yet.
    private var reserved: SharedBudget.Claim?

    /// A read that has more than `maximumQueued` bytes left keeps its view.
    init(_ view: StoreView, _ reads: LargeReads, connection: UInt64, maximumQueued: Int = .max) {
        (self.reads, self.connection) = (reads, connection)
        self.maximumQueued = maximumQueued
        (compactedRevision, fileSize) = (Self.finishedCompaction(in: view), view.fileSize)
    }

    /// Starts the timeouts, which run until ``end()``.
    func watch(on eventLoop: any EventLoop, link: LinkProgress?, tooSlow: @escaping @Sendable () -> Void) {
        (self.link, self.tooSlow) = (link, tooSlow)
        timeout = ResponseTimeout(eventLoop, LargeReads.timeouts, link: link) { [weak self] in
            guard let self else { return }
            if exchange(&isOverdue, with: true) { return tooSlow() }
            _ = self.link?.check()
            watch(on: eventLoop, link: self.link, tooSlow: tooSlow)
        }
    }

    func noteChunk() { timeout?.note() }

    func end() {
        timeout.take()?.end()
        (link, tooSlow) = (nil, nil)
    }

    private static func finishedCompaction(in view: StoreView) -> Int64 {
        view.isCompacting ? .min : view.compactedRevision
    }

    /// Whether to make the next chunk now. If not, `resume` is called later, unless this is released before.
    /// - Parameters:
    ///   - bytes: what is left of the response.
    ///   - move: returns whether the read could go on in the given view.
    func admitsChunk(
        isWritable: Bool, bytes: Int, on eventLoop: any EventLoop, move: (StoreView) -> Bool,
        resume: @escaping @Sendable () -> Void
    ) -> Bool {
        reserved?.resize(to: bytes)
        if reserved == nil, case let view = reads.publisher.latest(),
            isOverdue || view.compactedRevision > compactedRevision
        {
            let underQuota = reads.quota > 0 ? reads.quota - view.fileSize : .max
            // At half of the budget other reads begin to wait, so a read takes more only if it would fail, or could fill the quota.
            let room =
                reads.memory.limit / (isOverdue || underQuota < fileSize + Self.quotaMargin ? 1 : 4)
                - reads.memory.budget.used
            if move(view) {
                isOverdue = false
                (compactedRevision, fileSize) = (Self.finishedCompaction(in: view), view.fileSize)
            } else if bytes <= min(maximumQueued, room), let claim = reads.memory.budget.take(bytes, for: connection) {
                reserved = claim
            } else if underQuota < Self.quotaMargin, view.fileSize > fileSize,
                view.compactedRevision > compactedRevision, let tooSlow
            {
                tooSlow()
                return false
            }
        }
        if isWritable || reserved != nil { return true }
        guard !exchange(&isWaiting, with: true) else { return false }
        eventLoop.scheduleTask(in: Self.interval) { [weak self] in
            self?.isWaiting = false
            resume()
        }
        return false
    }
}
