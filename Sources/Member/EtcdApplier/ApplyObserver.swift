import EtcdAPI
import EtcdWireFormat

/// The operations of applied entries and answered ranges, counted as etcd does for its metrics.
package struct OperationCounts: Sendable, Equatable {
    /// Single reads: ranges (inside transactions, too), comparisons, and a write's reads of the previous version.
    package var ranges = 0
    package var puts = 0
    /// Delete requests, each counted once however many keys it deletes, and each key deleted with a revoked lease.
    package var deletes = 0
    /// Transactions of the store with more than one read or write.
    package var transactions = 0
    /// Bytes of keys and values that were put.
    package var putBytes = 0
    package var leasesRevoked = 0
    /// The TTLs of the leases that were granted, in seconds.
    package var grantedTTLs: [Int64] = []

    /// All counts at zero.
    package init() {}

    /// The reads and writes. A transaction of the store counts only when it makes more than one.
    var operations: Int { ranges + puts + deletes }

    /// Counts a transaction of the store that ends now. `before` are the counts at its beginning.
    mutating func endTransaction(from before: OperationCounts) {
        if operations - before.operations > 1 { transactions += 1 }
    }

    /// Whether there is nothing to report.
    package var isEmpty: Bool {
        operations == 0 && transactions == 0 && leasesRevoked == 0 && grantedTTLs.isEmpty
    }
}

/// Times the application of entries, on the applier's thread. The clock is read once at the beginning of a batch and
/// once for each entry, because the end of one entry is the beginning of the next.
package protocol ApplyObserver: AnyObject {
    /// The monotonic clock, in nanoseconds.
    var now: Int64 { get }
    /// The request `request` of kind `kind` was applied with this result.
    func applied(
        _ kind: RaftRequestView.Kind, _ request: RaftRequestView, _ reply: Applier.Reply, from start: Int64,
        to end: Int64)
}
