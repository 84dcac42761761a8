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

/// Opens the backup that the flags name. The executable supplies it, so that programs which embed a member need no libzstd.
package typealias BackupOpener = @Sendable (BackupSettings) throws -> BackupArchive

/// The two threads of a member's continuous backup: `etcd-backup` owns the ``Shipper``, and `etcd-upkeep` the ``Upkeep``, so that a
/// long upload of a base delays no log file. The member's thread only adds to the journal.
final class ContinuousBackup: Sendable {
    /// How often the threads ask for work, in milliseconds.
    private static let pollInterval = 50
    /// How long a stopping member tries to write its last entries, in milliseconds.
    private static let flushLimit = 2_000
    /// How long it then waits for the threads. Nothing interrupts a call to a file server that hangs.
    private static let stopLimit = 5_000

    private let archive: BackupArchive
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
    private let endedThreads = Atomic(0)
    private let threads = Mutex<[ServiceThread]>([])

    /// The archive, if `settings` name one.
    static func archive(_ settings: BackupSettings, _ open: BackupOpener?) throws(StartError) -> BackupArchive? {
        guard !settings.url.isEmpty else { return nil }
        guard let open else { throw StartError("--backup-url is not available in an embedded member") }
        do { return try open(settings) } catch { throw StartError("cannot use --backup-url: \(error)") }
    }

    /// Must be called before the member's thread starts.
    init(
        _ archive: BackupArchive, _ settings: BackupSettings, _ opened: OpenedMember, _ member: MemberThread,
        _ metrics: MemberMetrics, _ logger: Logger
    ) {
        (self.archive, self.settings, self.member, self.logger) = (archive, settings, member, logger)
        (clusterID, directory) = (opened.clusterID, opened.paths.member)
        journal = BackupJournal(pace: pace, now: Clock.milliseconds) { Clock.unixNanoseconds }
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
        isFlushing.store(flushes, ordering: .releasing)
        for _ in 0..<(flushes ? Self.flushLimit / 10 : 0) where !hasFlushed.load(ordering: .acquiring) {
            try? await Task.sleep(for: .milliseconds(10))
        }
        isStopped.store(true, ordering: .releasing)
        archive.store.cancel()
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

    private var goesOn: Bool { !isStopped.load(ordering: .acquiring) }

    private func rest() { usleep(UInt32(Self.pollInterval) * 1000) }

    private func ship() {
        defer { endedThreads.add(1, ordering: .releasing) }
        var shipper = Shipper(
            journal: journal, pace: pace, clusterID: clusterID, suffix: archive.codec.suffix,
            random: { .random(in: 1 ... .max) })
        shipper.restoredFrom = RestoreMark.clusterID(in: directory, on: POSIXDisk())
        var log = BackupLog(logger, metrics)
        // What the cluster commits after the stop has begun is left to the other members.
        var lastToFlush: UInt64?
        while goesOn {
            shipper.isFlushing = isFlushing.load(ordering: .acquiring)
            if shipper.isFlushing { lastToFlush = lastToFlush ?? journal.status.index }
            if let lastToFlush, journal.isSafe(lastToFlush) { return hasFlushed.store(true, ordering: .releasing) }
            let action = shipper.next(now: Clock.milliseconds)
            position.withLock { $0 = shipper.position }
            metrics.revision.set(Int(shipper.safeRevision))
            log.write(shipper.takeNotes())
            switch action {
            case .confirm: shipper.finish(.confirmed(ask { .confirm($0) } ?? false), now: Clock.milliseconds)
            case .store(let request): shipper.finish(archive.perform(request), now: Clock.milliseconds)
            case nil:
                if shipper.isFlushing, shipper.position == nil {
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
            log.write(upkeep.takeNotes())
            switch upkeep.next(position.withLock { $0 }, now: Clock.milliseconds, timeOfDay: Clock.unixNanoseconds) {
            case .saveBase(let line): upkeep.finish(saveBase(in: line), now: Clock.milliseconds)
            case .store(let request): upkeep.finish(archive.perform(request), now: Clock.milliseconds)
            case nil: rest()
            }
        }
    }

    private func saveBase(in line: BackupLine) -> Upkeep.Outcome {
        do {
            let verdicts = Mailbox<Bool>()
            let base = try spool(for: line) { verdicts.send($0) }
            return first(in: verdicts) == true ? archive.save(base, in: line) : .unconfirmed
        } catch {
            return .failed("cannot copy the database: \(error)")
        }
    }

    /// The snapshot is released when this returns.
    private func spool(for line: BackupLine, confirmed: @escaping MemberRequest.Reply<Bool>) throws -> SpooledBase {
        guard let source = try ask({ .base($0, confirmed: confirmed) })?.get() else { throw ObjectStoreError.cancelled }
        return try SpooledBase(
            source, of: line, codec: archive.codec, on: POSIXDisk(), directory: directory, reserve: pace.reservedBytes,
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
