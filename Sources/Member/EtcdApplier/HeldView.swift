import EtcdMVCC

/// Gets a chunked read off its view once a compaction frees pages of that, or it has to wait. The file would grow towards its quota
/// instead, and committed writes would stay in memory, for as long as the client takes.
///
/// The read goes on in the newest view. If that lacks its revision, the rest of its response is first copied into memory, as etcd
/// always does. A read that finds no room for that ends: by a timeout, or before it would cause NOSPACE.
package struct HeldView {
    package enum Step { case makeChunk, copy, wait, end }

    /// How long ``Step/wait`` lasts, except in a crowd: well within the time for which a compaction waits for a reader.
    package static let waitMilliseconds: Int64 = 100
    /// A read that keeps freed pages ends if the file grows this near to the quota: over a second of the largest clusters' writes.
    package static let quotaMargin = 64 << 20

    private let copies: CopyMemory
    private let fileLimit: Int
    /// A later compaction frees pages of the view.
    private var compactedRevision = Int64.min
    private var fileSize = 0
    /// Whether a timeout has passed on this view. The next one ends the read.
    private var isOverdue = false
    /// Those of `copies` at the last timeout.
    private var refusals: Int
    private var copy: CopyMemory.Claim?

    /// A `quota` of 0 or less is none.
    package init(_ view: StoreView, copies: CopyMemory, quota: Int, margin: Int = quotaMargin) {
        (self.copies, refusals) = (copies, copies.refusals)
        fileLimit = quota > 0 ? quota - margin : .max
        hold(view)
    }

    private mutating func hold(_ view: StoreView) {
        compactedRevision = view.isCompacting ? .min : view.compactedRevision
        (fileSize, isOverdue) = (view.fileSize, false)
    }

    /// The client has been too slow. Returns whether that ends the read.
    package mutating func timeOut() -> Bool {
        let before = exchange(&refusals, with: copies.refusals)
        return exchange(&isOverdue, with: true) || copy != nil && refusals != before
    }

    /// - Parameters:
    ///   - newest: the store's last view.
    ///   - isWritable: whether the client takes another chunk.
    ///   - bytes: what is left of the response.
    ///   - move: returns whether the read could go on in the given view.
    package mutating func nextStep(newest: StoreView, isWritable: Bool, bytes: Int, move: (StoreView) -> Bool) -> Step {
        copy?.bytes = bytes
        let keepsFreedPages = newest.compactedRevision > compactedRevision
        if !isWritable || isOverdue || keepsFreedPages {
            if move(newest) {
                hold(newest)
            } else if let claim = copy ?? copies.take(bytes) {
                copy = claim
                if !isWritable { return .copy }
            } else if keepsFreedPages, newest.fileSize > max(fileSize, fileLimit) {
                return .end
            }
        }
        return isWritable ? .makeChunk : .wait
    }
}
