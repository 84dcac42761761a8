import EtcdAPI
import EtcdChecksum
import EtcdMVCC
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

    /// Call this once for a write. It may read compared values and walk through many keys.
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

    /// Of the writes that race to change what they compare, all but the first will take the other branch.
    private func hasRival(_ likely: TxnRequest, on view: StoreView) -> Bool {
        var written: Set<[UInt8]> = []
        for case .put(let put) in likely.success { written.insert(put.key) }
        for case .deleteRange(let deletion) in likely.success { written.insert(deletion.key) }
        let changed = likely.compare.filter { $0.rangeEnd.isEmpty ? written.contains($0.key) : !written.isEmpty }
        let marks = changed.map {
            CRC32C.update(UInt32(truncatingIfNeeded: view.revisions(of: $0.key).modRevision), $0.key)
        }
        return changing.withLock { changing in
            defer { for mark in marks { changing[Int(mark) % Self.remembered] = mark } }
            return marks.contains { changing[Int($0) % Self.remembered] == $0 }
        }
    }
}
