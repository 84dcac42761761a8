import EtcdAutopilot
import EtcdBackend
import EtcdBolt
import EtcdConfiguration
import EtcdConsensus
import EtcdDataDirectory
import EtcdDisk
import EtcdLineage
import EtcdMVCC
import EtcdRaftMessages
import EtcdRepair
import EtcdWriteAheadLog

/// Disk work that no write waits for, since the log already holds the data: backend commits, snapshot files,
/// defragmentation, and the removal of old files.
///
/// Its owner carries out one order at a time, and between two orders a step of the defragmentation when one is due.
package final class BackendWork {
    package enum Order: Sendable {
        /// Commits, and then makes and saves the snapshot whose data the commit completes.
        case commit(CommitJob, SnapshotPlan?)
        /// Preallocates the log's next segment, so that no write waits for it.
        case prepareSegment(WriteAheadLog)
        /// Notes the lineage of a leader's snapshot, and compares the database that came with it with the member's own.
        case compareSnapshot(index: UInt64, Lineage?, after: HistoryRecord, with: BackendView?, SnapshotIntake.Demand)
        /// Opens the state machine from a leader's snapshot.
        case restore(MemberLoop.Restoration)
        /// Removes the databases that came with leaders' snapshots older than this index.
        case removeSentDatabases(below: UInt64)
        /// Removes that of a snapshot which was not installed.
        case removeSentDatabase(index: UInt64)
        /// Defragments between the orders that follow.
        case defragment(Defragmentation)
        case saveAutopilot(AutopilotRecord)
        /// Removes old files. The snapshot at this index is the newest that is both recorded in the log and in use.
        case purge(snapshotIndex: UInt64, needed: NeededLog)
        case saveHistory(HistoryRecord)
        /// Saves the newest record if the disk has had no room for it.
        case retryHistory
        /// Looks whether an operator has decided a dispute.
        case readDecision
    }

    /// The progress of an order, for its owner to measure.
    package enum Stage {
        case committed
        case madeSnapshot
        case encodedSnapshot
        case wroteSnapshot
        case synchronizedSnapshot
        case savedSnapshot
        /// These files were removed.
        case removed([String])
        /// This failed and will be retried or made up for later.
        case postponed(Postponed, any Error)
    }

    package enum Postponed {
        case autopilot
        case segment
        case removal
        case history
    }

    /// The entries that a follower may lack. Their segments stay while the disk has room for the rest.
    package struct NeededLog: Sendable {
        package var from: UInt64
        /// What is written until the next segment begins and is committed.
        var growth: Int
        /// What a defragmentation takes, if `db` is on that disk.
        var databaseSize: Int
    }

    /// How many old files stay; 0 keeps all.
    package struct Kept: Sendable {
        package var segments: Int
        package var snapshots: Int

        package init(segments: Int, snapshots: Int) {
            self.segments = segments
            self.snapshots = snapshots
        }

        /// The values of the flags `max-wals` and `max-snapshots`.
        package init(_ configuration: MemberConfiguration) {
            self.init(segments: configuration.maxWALs, snapshots: configuration.maxSnapshots)
        }
    }

    private let disk: any Disk
    private let walDirectory: String
    /// That of the last purge.
    private var needed = NeededLog(from: 0, growth: 2 * MemberSettings.usualSnapshotBytes, databaseSize: 0)
    private let snapshots: SnapshotDirectory
    private let kept: Kept
    /// The newest record, if the disk has had no room for it. Each commit tries again.
    private var unsavedHistory: HistoryRecord?
    /// The defragmentation that is in progress.
    package private(set) var defragmentation: Defragmentation?
    /// Its owner takes the steps, between two orders.
    package var scrub: Scrub?
    /// The file in use, for ``hasLostFiles``.
    package var database: ScrubTarget?
    /// Told of the phases of each commit, for its owner to measure.
    package var entering: (CommitPhase?) -> Void = { _ in }

    package init(disk: any Disk, walDirectory: String, snapshots: SnapshotDirectory, kept: Kept) {
        self.disk = disk
        self.walDirectory = walDirectory
        self.snapshots = snapshots
        self.kept = kept
    }

    /// Carries out `order` and hands its results to `tell`. After an error the member must stop.
    package func carryOut(
        _ order: Order, reached: (Stage) -> Void, tell: (MemberLoop.Event) -> Void
    ) throws {
        switch order {
        case .commit(let job, let plan):
            try job.run(entering: entering)
            defragmentation?.follow(job)
            reached(.committed)
            // A start replays no entry before the snapshot, so without their history there must be none.
            if let plan {
                try write(plan.history)
            } else if let unsavedHistory {
                try save(unsavedHistory, { _ in }, tell)
            }
            let snapshot = plan?.snapshot()
            if let snapshot {
                reached(.madeSnapshot)
                var stages: [Stage] = [.synchronizedSnapshot, .wroteSnapshot, .encodedSnapshot]
                try snapshots.save(snapshot) { if let stage = stages.popLast() { reached(stage) } }
                reached(.savedSnapshot)
            }
            tell(.committed(job, snapshot))
        case .compareSnapshot(let index, let lineage, let record, let own, let demand):
            // It was removed if it had the name of one that was dropped.
            guard disk.exists(snapshots.databasePath(index: index)) else { return tell(.snapshotCompared(.unreadable)) }
            do {
                if unsavedHistory != nil { try write(record) }
                try history.expect(lineage, after: record)
            } catch {
                reached(.postponed(.history, error))
                return tell(.snapshotCompared(.unreadable))
            }
            guard let own else { return tell(.snapshotCompared(.continues)) }
            do {
                let successor = try Successor(at: snapshots.databasePath(index: index), on: disk)
                tell(.snapshotCompared(demand.finding(in: successor, own: own)))
            } catch {
                tell(.snapshotCompared(.unreadable))
            }
        case .restore(let restoration):
            unsavedHistory = nil
            if let work = defragmentation {
                cancelDefragmentation()
                tell(.defragmented(work, .overtaken))
            }
            let state = try restoration.files.restore(restoration.snapshot, publisher: restoration.publisher)
            scrub?.target = state.applier.backend.scrubTarget
            database = database.map { _ in state.applier.backend.scrubTarget }
            tell(.restored(state))
        case .removeSentDatabases(let index):
            removing(reached) { try snapshots.removeDatabases(below: index) }
        case .removeSentDatabase(let index):
            removing(reached) {
                let paths = [snapshots.databasePath(index: index)].filter(disk.exists)
                try paths.forEach(disk.remove)
                return paths
            }
        case .saveAutopilot(let record):
            let file = AutopilotFile(beside: snapshots.path, on: disk)
            do { try file.write(record) } catch { reached(.postponed(.autopilot, error)) }
        case .prepareSegment(let log):
            // A backlog can fill a small disk long before the next purge.
            if lackingBytes > 0 { purgeSegments(reached) }
            // The segment is then created on demand, and there may be space by that time.
            do { try log.prepareNextSegment() } catch { reached(.postponed(.segment, error)) }
        case .defragment(let work): defragmentation = work
        case .saveHistory(let record): try save(record, reached, tell)
        case .retryHistory: if let unsavedHistory { try save(unsavedHistory, { _ in }, tell) }
        case .readDecision: if let decision = history.decision.read() { tell(.decided(decision)) }
        case .purge(let index, let needed):
            self.needed = needed
            purgeSegments(reached)
            if kept.snapshots > 0 { removing(reached) { try snapshots.purge(keeping: kept.snapshots, below: index) } }
        }
    }

    /// Whether the next start would miss the WAL or the open database. A scrub has a removed database written back.
    package var hasLostFiles: Bool {
        let absence = database?.absence
        let hasLog = (try? disk.list(walDirectory).contains { $0.hasSuffix(".wal") }) ?? disk.exists(walDirectory)
        return !hasLog || absence == .place || absence == .file && scrub == nil
    }

    private var freeBytes: Int { (try? disk.freeBytes(walDirectory)) ?? 0 }

    private var lackingBytes: Int {
        let free = freeBytes
        // Subvolumes and overlays share their space although they are devices of their own.
        let isShared = abs(((try? disk.freeBytes(snapshots.path)) ?? free) - free) < needed.growth / 4
        return needed.growth + (isShared ? needed.databaseSize : 0) - free
    }

    private func purgeSegments(_ reached: (Stage) -> Void) {
        guard kept.segments > 0 else { return }
        let segments = max(
            kept.segments,
            WriteAheadLog.segmentCount(from: needed.from, freeing: lackingBytes, disk: disk, directory: walDirectory))
        removing(reached) { try WriteAheadLog.purge(disk: disk, directory: walDirectory, keeping: segments) }
        // Where space is scarce, this makes the disk reclaim it at once.
        _ = freeBytes
    }

    /// Does one step of the defragmentation, and returns its outcome once it is over; the owner fills in the times.
    /// After an error the member must stop.
    package func stepDefragmentation() throws(DefragmentationError) -> Result<Void, DefragmentationError>? {
        guard let work = defragmentation else { return nil }
        do throws(DefragmentationError) {
            guard try work.step() == .done else { return nil }
            defragmentation = nil
            return .success(())
        } catch {
            defragmentation = nil
            if error.isFatal { throw error }
            return .failure(error)
        }
    }

    package func cancelDefragmentation() {
        defragmentation?.cancel()
        defragmentation = nil
    }

    private var history: HistoryFile { HistoryFile(beside: snapshots.path, on: disk) }

    private func write(_ record: HistoryRecord) throws(DiskError) {
        if !record.takesDecision { try history.decision.remove() }
        try history.write(record)
        unsavedHistory = nil
    }

    /// A member that cannot keep its standing stops. With a full disk it goes on, since it must serve to get its space back.
    private func save(_ record: HistoryRecord, _ reached: (Stage) -> Void, _ tell: (MemberLoop.Event) -> Void)
        throws(DiskError)
    {
        do throws(DiskError) {
            try write(record)
            if let end = record.lostEntries { tell(.savedLoss(end)) }
        } catch {
            guard error.isOutOfSpace else { throw error }
            unsavedHistory = record
            reached(.postponed(.history, error))
        }
    }

    /// Old files that cannot be removed now are tried again next time.
    private func removing(_ reached: (Stage) -> Void, _ body: () throws -> [String]) {
        do {
            let paths = try body()
            if !paths.isEmpty { reached(.removed(paths)) }
        } catch {
            reached(.postponed(.removal, error))
        }
    }
}
