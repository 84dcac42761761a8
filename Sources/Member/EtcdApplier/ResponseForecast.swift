import EtcdAPI
import EtcdChecksum
import EtcdMVCC
import EtcdWireFormat
import Synchronization

/// Tells the memory to claim for the response to a write. A large branch counts only if the write is likely to take it, or small
/// responses would wait for memory that they never use.
package final class ResponseForecast: Sendable {
    /// Several times as many writes as the memory for responses admits at ``eitherBranch`` each.
    private static let remembered = 4_096

    /// Up to these bytes, both branches count. By default, more than one pair of the largest size.
    package let eitherBranch: Int
    /// The checksums of keys, with their revisions, that recent writes both compare and change.
    private let changing = Mutex([UInt32](repeating: 0, count: remembered))

    package init(eitherBranch: Int = 2 << 20) { self.eitherBranch = eitherBranch }

    /// It may read compared values and walk through many keys. A write that asks again may count as its own rival.
    package func bytes(for write: RequestOp, on view: StoreView) -> Int {
        func measure(_ write: RequestOp, upTo ceiling: Int = .max) -> Int {
            var size = ResponseSize(on: view, ceiling: ceiling)
            return size.of(write) ?? .max
        }
        let either = measure(write, upTo: eitherBranch)
        guard either > eitherBranch else { return either }
        guard case .txn(let request) = write else { return measure(write) }
        var (branches, likely) = (TxnExecution(request, on: view).branches[...], TxnRequest())
        Self.flatten(request, &branches, into: &likely)
        return hasRival(likely, on: view) ? measure(write) : max(eitherBranch, measure(.txn(likely)))
    }

    private static func flatten(_ request: TxnRequest, _ branches: inout ArraySlice<Bool>, into flat: inout TxnRequest)
    {
        flat.compare += request.compare
        for operation in branches.removeFirst() ? request.success : request.failure {
            if case .txn(let nested) = operation {
                flatten(nested, &branches, into: &flat)
            } else {
                flat.success.append(operation)
            }
        }
    }

    /// Whether `comparison` has another result on the `mvccpb.KeyValue` that `put` leaves.
    private static func turns(_ comparison: Compare, by put: PutRequest, on view: StoreView) -> Bool {
        let (old, revision) = (view.revisions(of: put.key), view.currentRevision + 1)
        var writer = WireWriter()
        writer.int64(2, old.version > 0 ? old.createRevision : revision)
        writer.int64(3, revision)
        writer.int64(4, old.version + 1)
        if comparison.target == .value { writer.bytes(5, put.value) }
        writer.int64(6, put.lease)
        let after = writer.bytes.withUnsafeBytes { (try? KeyValueView($0)).map(comparison.holds(for:)) == true }
        return TxnExecution(TxnRequest(compare: [comparison]), on: view).branches != [after]
    }

    /// Of the writes that race to change what they compare, all but the first will take the other branch.
    private func hasRival(_ likely: TxnRequest, on view: StoreView) -> Bool {
        var (written, puts) = (WrittenBytes(), [[UInt8]: PutRequest]())
        for case .put(let put) in likely.success { puts[put.key] = put }
        for key in puts.keys { written.add(key, bytes: 1) }
        for case .deleteRange(let deletion) in likely.success { written.add(deletion.key, bytes: 1) }
        let changed = likely.compare.filter { comparison in
            let (key, end) = (comparison.key, comparison.rangeEnd)
            if end.isEmpty, let put = puts[key] { return Self.turns(comparison, by: put, on: view) }
            return written.sum(from: key, to: end.isEmpty ? key + [0] : end) > 0
        }
        let marks = changed.map {
            CRC32C.update(UInt32(truncatingIfNeeded: view.revisions(of: $0.key).modRevision), $0.key)
        }
        return changing.withLock { changing in
            defer { for mark in marks { changing[Int(mark) % Self.remembered] = mark } }
            return marks.contains { changing[Int($0) % Self.remembered] == $0 }
        }
    }
}
