import EtcdAPI
import EtcdMVCC

/// How many bytes of pairs the applier reads for the response to one write. All later entries wait meanwhile, so an operation that
/// needs more keeps a view of the store instead, and is sent in chunks like a large read. The same goes for one that finds no room in
/// the memory for responses, so a write need not reserve all that it might return while it waits for the log.
package struct InlineReads: Sendable {
    /// For all operations together: about a millisecond.
    var bytes: Int
    /// Beyond that, for each: less than a view costs.
    let bytesEach: Int

    package init(bytes: Int = 1 << 20, bytesEach: Int = 8 << 10) { (self.bytes, self.bytesEach) = (bytes, bytesEach) }

    /// What the response to `write` takes even if there is no room for inline reads, whichever branches it takes.
    package func ownBytes(of write: RequestOp, on view: StoreView) -> Int {
        func sum(_ branch: [RequestOp]) -> Int { branch.reduce(0) { $0 + ownBytes(of: $1, on: view) } }
        return switch write {
        case .none: 0
        case .range(let range): bytesEach + ChunkedRange.sortingBytes(of: range, on: view)
        case .put(let put): put.prevKV ? bytesEach : 0
        case .deleteRange(let deletion): deletion.prevKV ? bytesEach : 0
        case .txn(let txn): max(sum(txn.success), sum(txn.failure))
        }
    }
}

extension Applier {
    /// The pairs that `request` finds at this point of the open transaction, to be read later. Nil if they are to be read now.
    func postpone(_ request: RangeRequest, field: Int = ChunkedRange.usualField) throws(EtcdError) -> ChunkedRange? {
        guard answers, !request.countOnly else { return nil }
        let allowed = max(min(inlineReads.bytes - bytesReadInline, responseRoom), inlineReads.bytesEach)
        let bytes = store.storedBytes(
            key: request.key, end: request.end, revision: request.revision, limit: request.readLimit, upTo: allowed)
        guard bytes > allowed else {
            bytesReadInline += bytes
            responseRoom -= min(responseRoom, bytes)
            return nil
        }
        let range = try ChunkedRange(request, on: store.viewWithPendingChanges(), field: field)
        let changes = store.pendingChanges.count
        if changes > 0, request.revision <= 0 { readsWithinRevision.append((range, changes)) }
        return range
    }

    /// No later view shows what a read found between two changes of one revision.
    func endReads(of commit: Commit) {
        bytesReadInline = 0
        while let (range, changes) = readsWithinRevision.popLast() { range.keepsView = changes < commit.changes.count }
    }
}
