import EtcdBackup
import EtcdConfiguration
import EtcdDataDirectory
import EtcdDisk
import EtcdMemberCore
import EtcdMetrics
import EtcdObjectStore
import EtcdThreads
import Glibc
import Logging
import Synchronization

/// Checks the flags of the backup, and returns what opens it. The executable supplies this, so that programs which embed a member need
/// no libzstd.
package typealias BackupOpener =
    @Sendable (BackupSettings, _ memberDirectories: [String]) throws -> @Sendable () throws -> BackupArchive

/// The two threads of a member's continuous backup: `etcd-backup` owns the ``Shipper``, and `etcd-upkeep` the ``Upkeep``, so that a
/// long upload of a base delays no log file. The member's thread only adds to the journal.
final class ContinuousBackup: Sendable {
    /// How often the threads ask for work, in milliseconds.
    private static let pollInterval = 50
    /// How long a stopping member tries to write its last entries, in milliseconds.
    private static let flushLimit = 2_000
    /// How long it then waits for the threads. Nothing interrupts a call to a file server that hangs.
    private static let stopLimit = 5_000

    /// How often the dates of entries are saved while those are not in the backup, in milliseconds.
    private static let datesInterval: Int64 = 5_000

    private let open: @Sendable () throws -> BackupArchive
    /// Nil until the credentials and the key could be read.
    private let archive = Mutex<BackupArchive?>(nil)
    private let datesSavedAt = Mutex(Int64(0))
    private let settings: BackupSettings
    private let pace = BackupPace()
    private let journal: BackupJournal
    private let member: MemberThread
    private let clusterID: UInt64
    private let directory: String
    private let metrics: BackupMetrics
    private let logger: Logger
    private let position = Mutex<Shipper.Position?>(nil)
    private let isFlushing = Atomic(false)
    private let isStopped = Atomic(false)
    private let hasFlushed = Atomic(false)
    private let safeRevision = Atomic(Int64(0))
    private let endedThreads = Atomic(0)
    private let threads = Mutex<[ServiceThread]>([])

    /// What opens the backup, if there is one.
    static func opener(_ configuration: MemberConfiguration, _ open: BackupOpener?) throws(StartError) -> (
        @Sendable () throws -> BackupArchive
    )? {
        guard !configuration.backup.url.isEmpty else { return nil }
        guard let open else { throw StartError("--backup-url is not available in an embedded member") }
        let paths = MemberPaths(configuration)
        do { return try open(configuration.backup, [paths.data, paths.wal]) } catch {
            throw StartError("cannot use --backup-url: \(error)")
        }
    }

    /// Must be called before the member's thread starts.
    init(
        _ open: @escaping @Sendable () throws -> BackupArchive, _ settings: BackupSettings, _ opened: OpenedMember,
        _ member: MemberThread,
        _ metrics: MemberMetrics, _ logger: Logger
    ) {
        (self.open, self.settings, self.member, self.logger) = (open, settings, member, logger)
        (clusterID, directory) = (opened.clusterID, opened.paths.member)
        let dates = KnownDates(in: opened.paths.member, on: POSIXDisk())
        journal = BackupJournal(pace: pace, now: Clock.milliseconds, knownDates: dates) { Clock.unixNanoseconds }
        self.metrics = BackupMetrics(metrics.registry, journal)
        opened.core.backupJournal = journal
    }

    func start(wasRepaired: Bool) {
        threads.withLock {
            $0 = [
                ServiceThread("etcd-backup") { self.ship() }, ServiceThread("etcd-upkeep") { self.keepUp(wasRepaired) },
            ]
        }
    }

    /// To be called while the member's thread still runs, and no client is served any more.
    func stop(flushes: Bool) async {
        // Nobody else has the entries of a lone member, and after damage its backup is what the operator turns to.
        let flushes = flushes || journal.status.isAlone
        let last = journal.status
        isFlushing.store(flushes, ordering: .releasing)
        for _ in 0..<(flushes ? Self.flushLimit / 10 : 0) where !hasFlushed.load(ordering: .acquiring) {
            try? await Task.sleep(for: .milliseconds(10))
        }
        isStopped.store(true, ordering: .releasing)
        archive.withLock { $0 }?.store.cancel()
        defer { report(last) }
        let threads = threads.withLock { $0 }
        for _ in 0..<Self.stopLimit / 10 {
            if endedThreads.load(ordering: .acquiring) == threads.count {
                for thread in threads { thread.join() }
                return
            }
            try? await Task.sleep(for: .milliseconds(10))
        }
        logger.warning("stopping although a call of the backup has not returned")
    }

    private func report(_ last: BackupJournal.Status) {
        guard !journal.isSafe(last.index) else { return }
        saveDates()
        // In a cluster the last second's entries are left to the others.
        guard last.isAlone || journal.age(now: Clock.milliseconds) > Self.datesInterval else { return }
        logger.error(
            "stopping with changes that are not in the backup; keep the data directory until they are",
            metadata: ["revision": "\(last.revision)", "backup-revision": "\(safeRevision.load(ordering: .relaxed))"])
    }

    /// Without the file, a restart only dates these entries less well.
    private func saveDates() {
        datesSavedAt.withLock { savedAt in
            savedAt = Clock.milliseconds
            let dates = journal.unsafeDates
            if !dates.isEmpty { try? dates.write(in: directory, on: POSIXDisk()) }
        }
    }

    private func saveDatesIfDue() {
        let now = Clock.milliseconds
        guard min(journal.age(now: now), now - datesSavedAt.withLock { $0 }) > Self.datesInterval else { return }
        saveDates()
    }

    /// Nil if the member stops first.
    private func awaitArchive(_ log: inout BackupLog) -> BackupArchive? {
        while goesOn, !isFlushing.load(ordering: .acquiring) {
            do {
                let opened = try open()
                archive.withLock { $0 = opened }
                return opened
            } catch {
                log.write([.failed("\(error)")])
            }
            for _ in 0..<Int(pace.retry) / Self.pollInterval where goesOn { rest() }
        }
        return nil
    }

    private var goesOn: Bool { !isStopped.load(ordering: .acquiring) }

    private func rest() { usleep(UInt32(Self.pollInterval) * 1000) }

    private func ship() {
        defer { endedThreads.add(1, ordering: .releasing) }
        var log = BackupLog(logger, metrics)
        guard let archive = awaitArchive(&log) else { return hasFlushed.store(true, ordering: .releasing) }
        var shipper = Shipper(
            journal: journal, pace: pace, clusterID: clusterID, suffix: archive.codec.suffix,
            random: { .random(in: 1 ... .max) })
        shipper.restoredFrom = RestoreMark(in: directory, on: POSIXDisk())
        // What the cluster commits after the stop has begun is left to the other members.
        var lastToFlush: UInt64?
        while goesOn {
            shipper.isFlushing = isFlushing.load(ordering: .acquiring)
            if shipper.isFlushing { lastToFlush = lastToFlush ?? journal.status.index }
            if let lastToFlush, journal.isSafe(lastToFlush) { return hasFlushed.store(true, ordering: .releasing) }
            let action = shipper.next(now: Clock.milliseconds)
            position.withLock { $0 = shipper.position }
            safeRevision.store(shipper.safeRevision, ordering: .relaxed)
            metrics.revision.set(Int(shipper.safeRevision))
            log.write(shipper.takeNotes())
            switch action {
            case .confirm: shipper.finish(.confirmed(ask { .confirm($0) } ?? false), now: Clock.milliseconds)
            case .store(let request): shipper.finish(archive.perform(request), now: Clock.milliseconds)
            case nil:
                if shipper.isFlushing, shipper.position?.isContinued != true {
                    hasFlushed.store(true, ordering: .releasing)
                }
                rest()
            }
        }
    }

    private func keepUp(_ wasRepaired: Bool) {
        defer { endedThreads.add(1, ordering: .releasing) }
        var upkeep = Upkeep(
            pace: pace, baseInterval: settings.baseInterval, retention: settings.retention, wasRepaired: wasRepaired)
        var log = BackupLog(logger, metrics)
        while goesOn {
            saveDatesIfDue()
            guard let archive = archive.withLock({ $0 }) else {
                rest()
                continue
            }
            let action = upkeep.next(
                position.withLock { $0 }, now: Clock.milliseconds, timeOfDay: Clock.unixNanoseconds)
            journal.note(isBroken: upkeep.isBroken, now: Clock.milliseconds)
            log.write(upkeep.takeNotes())
            switch action {
            case .saveBase(let line): upkeep.finish(saveBase(in: line, of: archive), now: Clock.milliseconds)
            case .store(let request): upkeep.finish(archive.perform(request), now: Clock.milliseconds)
            case nil: rest()
            }
        }
    }

    private func saveBase(in line: BackupLine, of archive: BackupArchive) -> Upkeep.Outcome {
        do {
            let verdicts = Mailbox<Bool>()
            let base = try spool(for: line, codec: archive.codec) { verdicts.send($0) }
            return first(in: verdicts) == true ? archive.save(base, in: line) : .unconfirmed
        } catch {
            return .failed("cannot copy the database: \(error)")
        }
    }

    /// The snapshot is released when this returns.
    private func spool(for line: BackupLine, codec: any BackupCodec, confirmed: @escaping MemberRequest.Reply<Bool>)
        throws -> SpooledBase
    {
        guard let source = try ask({ .base($0, confirmed: confirmed) })?.get() else { throw ObjectStoreError.cancelled }
        return try SpooledBase(
            source, of: line, codec: codec, on: POSIXDisk(), directory: directory, reserve: pace.reservedBytes,
            isCancelled: { !goesOn })
    }

    /// Waits for the member's reply; nil if the backup stops first.
    private func ask<Value: Sendable>(_ request: (@escaping MemberRequest.Reply<Value>) -> BackupRequest) -> Value? {
        let replies = Mailbox<Value>()
        member.ask(.backup(request { replies.send($0) }))
        return first(in: replies)
    }

    private func first<Value: Sendable>(in replies: Mailbox<Value>) -> Value? {
        var taken: [Value] = []
        while taken.isEmpty, goesOn {
            replies.receive(into: &taken, until: Clock.milliseconds + Int64(Self.pollInterval))
        }
        return taken.first
    }
}
