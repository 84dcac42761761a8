import EtcdMemberCore
import EtcdMetrics
import EtcdRaftMessages
import EtcdThreads
import EtcdWriteAheadLog
import Logging

/// The thread that writes the log: one fsync at a time, and whatever was queued meanwhile forms the next batch.
final class LogThread: Sendable {
    private enum Order: Sendable {
        case write(LogBatch.Order)
        case stop
    }

    /// An fsync that takes longer than this is logged as a warning, as in etcd.
    private static let slowSyncNanoseconds: Int64 = 1_000_000_000

    private let mailbox = Mailbox<Order>()
    private let logger: Logger
    private let metrics: MemberMetrics
    private let appended: @Sendable ([Message]) -> Void
    private let recorded: @Sendable (Snapshot) -> Void
    private let segmentBegan: @Sendable (WriteAheadLog) -> Void
    private let snapshots: SnapshotDirectory
    private let failed: @Sendable (any Error) -> Void

    /// - Parameters:
    ///   - snapshots: where the files of leaders' snapshots go.
    ///   - appended: gets the appends that are durable, in order.
    ///   - recorded: gets the snapshots that the log has a record of.
    ///   - segmentBegan: called when the log starts a new segment, so that the next one can be preallocated.
    ///   - failed: called once when the disk refused a write; nothing is written after that.
    init(
        snapshots: SnapshotDirectory, logger: Logger, metrics: MemberMetrics,
        appended: @escaping @Sendable ([Message]) -> Void, recorded: @escaping @Sendable (Snapshot) -> Void,
        segmentBegan: @escaping @Sendable (WriteAheadLog) -> Void, failed: @escaping @Sendable (any Error) -> Void
    ) {
        self.snapshots = snapshots
        self.logger = logger
        self.metrics = metrics
        self.appended = appended
        self.recorded = recorded
        self.segmentBegan = segmentBegan
        self.failed = failed
    }

    func send(_ order: LogBatch.Order) { mailbox.send(.write(order)) }

    /// Ends the thread once everything ordered before is written.
    func stop() { mailbox.send(.stop) }

    /// Writes to `log` until ``stop()``.
    func start(_ log: WriteAheadLog) -> ServiceThread {
        ServiceThread("etcd-log") { [self] in run(log) }
    }

    private func run(_ log: WriteAheadLog) {
        var received: [Order] = []
        var orders: [LogBatch.Order] = []
        segmentBegan(log)
        noteShortage(of: log)
        var segment = log.tailPath
        var goesOn = true
        while goesOn {
            mailbox.receive(into: &received, until: nil)
            orders.removeAll(keepingCapacity: true)
            for order in received {
                switch order {
                case .write(let order): orders.append(order)
                case .stop: goesOn = false
                }
            }
            do {
                try write(orders, log)
                if goesOn && log.tailPath != segment {
                    segment = log.tailPath
                    segmentBegan(log)
                    noteShortage(of: log)
                }
            } catch {
                failed(error)
                return
            }
        }
        // What was acknowledged is on disk already; a failure to close loses nothing.
        try? log.close()
    }

    private func write(_ orders: [LogBatch.Order], _ log: WriteAheadLog) throws {
        mailbox.assertHeld()
        let writing = Clock.nanoseconds
        let batch = try LogBatch(orders, to: log, snapshots)
        if !batch.appended.isEmpty {
            metrics.disk.walWrite.observe(nanoseconds: Clock.nanoseconds - writing)
            metrics.disk.walBytes.set(log.writtenBytes)
        }
        if batch.mustSynchronize {
            let start = Clock.nanoseconds
            try log.synchronize()
            noteSync(nanoseconds: Clock.nanoseconds - start)
        }
        batch.finish(log)
        if !batch.appended.isEmpty { appended(batch.appended) }
        for record in batch.records {
            try record.write(to: log)
            recorded(record.snapshot)
        }
    }

    private func noteShortage(of log: WriteAheadLog) {
        guard let shortage = log.shortage else { return }
        logger.warning(
            "not enough disk space for a whole segment of the write-ahead log; continuing while writes still fit",
            metadata: ["error": .string("\(shortage)"), "path": .string(log.tailPath)])
    }

    private func noteSync(nanoseconds: Int64) {
        metrics.disk.walSync.observe(nanoseconds: nanoseconds)
        guard nanoseconds > Self.slowSyncNanoseconds else { return }
        logger.warning(
            "slow fdatasync",
            metadata: ["took": .string("\(nanoseconds / 1_000_000)ms"), "expected-duration": "1s"])
    }
}
