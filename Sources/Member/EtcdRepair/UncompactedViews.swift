import EtcdMVCC

/// The store as it was before each recent compaction. A question about the whole store is about a place that its sender has reached
/// a moment ago, and a client may compact at the newest revision more often than a question takes.
package struct UncompactedViews {
    /// Each pins the parts of the index that have changed since. It lasts for a distant peer at hundreds of compactions a second.
    private static let limit = 256

    private var views: [(view: HashView, until: Int64)] = []

    package init() {}

    package mutating func keep(_ view: HashView, until: Int64) {
        if views.count == Self.limit { views.removeFirst() }
        views.append((view, until))
    }

    package mutating func expire(now: Int64) { views.removeAll { $0.until <= now } }

    /// Nil if the store has not been compacted since the place of `span`, or too long ago.
    package func view(for span: HistorySpan) -> HashView? {
        views.first { $0.view.compactedRevision == span.compacted }?.view
    }
}
