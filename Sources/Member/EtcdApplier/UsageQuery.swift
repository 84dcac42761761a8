import EtcdMVCC
import EtcdUsage

/// Sums what keys take, from the index alone.
package enum UsageQuery {
    /// A page ends after this many revisions, a few milliseconds of work, so that other reads have their turn and no view
    /// is held for long.
    package static let stepRevisions = 65_536
    /// With these limits a response stays near half a megabyte, plus its last name.
    private static let maximumRows = 8_192
    private static let nameBytes = 384 << 10

    /// The first page of the request's range.
    package static func run(
        _ request: InspectionRequest, on view: StoreView, step: Int = stepRevisions
    ) throws(StoreError) -> UsagePage {
        let rows = request.limit > 0 ? min(request.limit, maximumRows) : maximumRows
        var tally = UsageTally(request.grouping, rows: rows, nameBytes: nameBytes)
        var (left, next) = (step, [UInt8]?.none)
        let end = request.rangeEnd.isEmpty ? request.key + [0] : request.rangeEnd
        try view.scanSizes(from: request.key, to: end, revision: Int64(request.revision)) { key, sizes in
            let usage = Usage(
                keys: sizes.liveBytes > 0 ? 1 : 0, liveBytes: sizes.liveBytes, revisions: sizes.olderCount,
                historyBytes: sizes.olderBytes)
            guard left > 0, usage.bytes == 0 || tally.add(key, usage) else {
                next = [UInt8](key)
                return false
            }
            left -= 1 + sizes.olderCount
            return true
        }
        let revision = request.revision > 0 ? request.revision : Int(view.currentRevision)
        return UsagePage(rows: tally.rows, next: next, revision: revision)
    }
}
