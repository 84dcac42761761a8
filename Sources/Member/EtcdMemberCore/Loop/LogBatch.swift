import EtcdConsensus
import EtcdRaftMessages
import EtcdWriteAheadLog

/// What the log writes together, so that one sync makes all of it durable.
///
/// The log's owner makes a batch of the queued orders, synchronises the log when ``mustSynchronize`` says so, calls
/// ``finish(_:)``, acknowledges ``appended``, and then writes each of ``records``.
package struct LogBatch {
    package enum Order: Sendable {
        case append(Message)
        /// The snapshot's file is on disk: the log gets its record, and may forget what is before it.
        case record(SnapshotRecord)
    }

    package private(set) var appended: [Message] = []
    package private(set) var records: [SnapshotRecord] = []
    package private(set) var mustSynchronize = false
    /// Where the log begins after the leader's snapshots in this batch.
    private var start: UInt64 = 0

    /// Writes `orders` to `log`; the files of leaders' snapshots go to `directory`.
    package init(_ orders: [Order], to log: WriteAheadLog, _ directory: SnapshotDirectory) throws {
        try log.batch {
            for order in orders {
                switch order {
                case .append(let message):
                    if try log.append(message, snapshots: directory) { mustSynchronize = true }
                    start = max(start, message.snapshot?.metadata.index ?? 0)
                    appended.append(message)
                case .record(let record): records.append(record)
                }
            }
            return mustSynchronize
        }
    }

    /// Everything in the batch is durable. Only now, with the hard state that commits a leader's snapshot, can the
    /// segments before it be dropped.
    package func finish(_ log: WriteAheadLog) {
        if start > 0 { log.releaseLocks(below: start) }
    }
}

extension SnapshotRecord {
    package func write(to log: WriteAheadLog) throws {
        try log.saveSnapshot(WALSnapshot(snapshot.metadata))
        log.releaseLocks(below: snapshot.metadata.index, keepingCache: isLogNeeded)
    }
}

/// What Raft orders to be appended, as the log takes it.
extension WriteAheadLog {
    /// Writes the entries, the hard state and the leader's snapshot of `order`, and says whether the log must be
    /// synchronised before the order is acknowledged.
    ///
    /// A snapshot's file is written before its record in the log, which is useless without it. The record takes effect
    /// only once a later hard state commits its index, so a crash in between leaves the previous state.
    package func append(_ order: Message, snapshots: SnapshotDirectory) throws -> Bool {
        let state = HardState(term: order.term, vote: order.vote, commit: order.commit)
        guard let snapshot = order.snapshot, !snapshot.isEmpty else {
            return try append(order.entries, hardState: state)
        }
        try snapshots.save(snapshot)
        try append(WALSnapshot(snapshot.metadata))
        try append(order.entries, hardState: state)
        return true
    }
}

extension WALSnapshot {
    /// The record of a snapshot at `place`.
    package init(_ place: SnapshotMetadata) {
        self.init(index: place.index, term: place.term, confState: place.confState)
    }
}
