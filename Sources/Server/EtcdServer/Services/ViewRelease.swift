import EtcdMVCC
import EtcdRPC
import NIOCore

/// Gets a chunked read off its view once a compaction frees pages of that, or the client is slow. The file would grow towards its
/// quota instead, for as long as the client takes.
///
/// The read goes on in the newest view. If that lacks its revision, the rest of its response is first copied into memory, as etcd
/// always does. A read that finds no room for that ends: by a timeout, or before it would cause NOSPACE.
/// Confined to the call's event loop from the first chunk on.
final class ViewRelease: @unchecked Sendable {
    enum Step { case makeChunk, copy, wait }

    /// Well within the time for which a compaction waits for a reader.
    private static let interval = TimeAmount.milliseconds(100)
    /// A read that keeps freed pages ends if the file grows this near to the quota: over a second of the largest clusters' writes.
    private static let quotaMargin = 64 << 20

    private let reads: LargeReads
    /// A later compaction frees pages of the view.
    private var compactedRevision: Int64
    private var fileSize: Int
    private var tooSlow: (@Sendable () -> Void)?
    private var isWaiting = false
    /// Whether a timeout has passed on this view. The next one ends the read.
    private var isOverdue = false
    private var timeout: ResponseTimeout?
    private var link: LinkProgress?
    private var copy: SharedBudget.Claim?

    init(_ view: StoreView, _ reads: LargeReads) {
        self.reads = reads
        (compactedRevision, fileSize) = (Self.finishedCompaction(in: view), view.fileSize)
    }

    /// Starts the timeouts, which run until ``end()``.
    func watch(on eventLoop: any EventLoop, link: LinkProgress?, tooSlow: @escaping @Sendable () -> Void) {
        (self.link, self.tooSlow) = (link, tooSlow)
        let refusals = reads.copies.refusals
        timeout = ResponseTimeout(eventLoop, LargeReads.timeouts, link: link) { [weak self] in
            guard let self else { return }
            let isInTheWay = copy != nil && reads.copies.refusals != refusals
            if exchange(&isOverdue, with: true) || isInTheWay { return tooSlow() }
            _ = self.link?.check()
            watch(on: eventLoop, link: self.link, tooSlow: tooSlow)
        }
    }

    func noteChunk() { timeout?.note() }

    func end() {
        timeout.take()?.end()
        (link, tooSlow, copy) = (nil, nil, nil)
    }

    private static func finishedCompaction(in view: StoreView) -> Int64 {
        view.isCompacting ? .min : view.compactedRevision
    }

    /// After ``Step/wait``, `resume` is called later, unless this is released before.
    /// - Parameters:
    ///   - bytes: what is left of the response.
    ///   - move: returns whether the read could go on in the given view.
    func nextStep(
        isWritable: Bool, bytes: Int, on eventLoop: any EventLoop, move: (StoreView) -> Bool,
        resume: @escaping @Sendable () -> Void
    ) -> Step {
        copy?.resize(to: bytes)
        let view = reads.publisher.latest()
        let keepsFreedPages = view.compactedRevision > compactedRevision
        if isOverdue || keepsFreedPages {
            if move(view) {
                isOverdue = false
                (compactedRevision, fileSize) = (Self.finishedCompaction(in: view), view.fileSize)
            } else if let claim = copy ?? reads.copies.take(bytes) {
                copy = claim
                if !isWritable { return .copy }
            } else if keepsFreedPages, reads.quota > 0, view.fileSize > max(fileSize, reads.quota - Self.quotaMargin),
                let tooSlow
            {
                tooSlow()
                return .wait
            }
        }
        if isWritable { return .makeChunk }
        guard !exchange(&isWaiting, with: true) else { return .wait }
        eventLoop.scheduleTask(in: Self.interval) { [weak self] in
            self?.isWaiting = false
            resume()
        }
        return .wait
    }
}
