import EtcdAPI
import EtcdApplier
import EtcdBackend
import EtcdBackup
import EtcdConfiguration
import EtcdDataDirectory
import EtcdDisk
import EtcdLease
import EtcdLineage
import EtcdRaftMessages
import EtcdWireFormat

/// A member that has started empty with the cluster's flags, and so with its ID and its backup's URL. It keeps a time of its own.
final class StrangerCluster {
    private let archive: BackupArchive
    private let disk = MemoryDisk()
    private let applier: Applier
    private let journal: BackupJournal
    private var shipper: Shipper
    private var upkeep: Upkeep
    private var history = Lineage(origin: Lineage.empty)
    private(set) var log: [Entry] = []
    private var index: UInt64 { UInt64(log.count) }
    private let start: UInt64
    private var term: UInt64
    private var now: Int64 = 0
    private var lines: [BackupLine] = []
    private let clock = Time()

    private final class Time: @unchecked Sendable {
        var ofDay: Int64 = 0
    }

    /// With a `past`, it is a restart or a copy of another. Each `start` puts keys of its own.
    init(
        _ archive: BackupArchive, clusterID: UInt64, pace: BackupPace, retention: Int64, start: UInt64 = 0,
        past: [Entry] = [], mark: BackupMark? = nil
    ) throws {
        (self.archive, self.start) = (archive, start)
        term = (past.last?.term ?? 1) + 1
        try disk.createDirectory("member")
        applier = try Applier(
            replaying: Backend(disk: disk, path: "member/db", options: BackendOptions()), on: disk,
            leases: LeaseConfiguration())
        journal = BackupJournal(pace: pace, now: 0) { [clock] in clock.ofDay }
        var last = start << 32
        shipper = Shipper(journal: journal, pace: pace, clusterID: clusterID, suffix: archive.codec.suffix) {
            last += 1
            return last
        }
        shipper.context.mark = mark
        upkeep = Upkeep(pace: pace, baseInterval: 3_600_000, retention: retention)
        clock.ofDay = MemberProcess.epoch
        for entry in past { apply(entry, isJournaled: true) }
    }

    deinit { applier.backend.close() }

    var refusal: BackupRefusal? { shipper.refusal }
    /// What its directory says about its backup.
    var mark: BackupMark? { shipper.context.mark }
    var keys: Set<String> { get throws { Set(try applier.store.contents().keys) } }

    func wrote(_ line: BackupLine) -> Bool {
        lines.contains { ($0.number, $0.opening.lineID) == (line.number, line.opening.lineID) }
    }

    /// Puts a key so many times, and then works on its backup for so many seconds.
    func run(writes: Int, timeOfDay: Int64, seconds: Int = 10) throws {
        clock.ofDay = timeOfDay
        for _ in 0..<writes { put() }
        for _ in 0..<2 * seconds {
            now += 500
            let status = BackupJournal.Status(
                index: index, revision: applier.store.currentRevision, isLeader: true, isAlone: true)
            journal.note(status, history: history, commit: (index, term), electionTimeout: 1_000, now: now)
            for _ in 0..<8 { try work() }
        }
    }

    /// Each of so many leaders puts a key that the journal loses.
    func skip(terms: Int) {
        for _ in 0..<terms {
            term += 1
            put(isJournaled: false)
        }
    }

    private func put(isJournaled: Bool = true) {
        var (request, writer) = (WireWriter(), WireWriter())
        request.string(1, "\(start)/\(index + 1)")
        writer.varint(1, index + 1)
        writer.alwaysBytes(RaftRequestView.Kind.put.rawValue, request.bytes)
        apply(Entry(term: term, index: index + 1, data: writer.bytes), isJournaled: isJournaled)
    }

    private func apply(_ entry: Entry, isJournaled: Bool) {
        log.append(entry)
        _ = applier.apply(entry, now: 0)
        history.note(entry)
        if isJournaled {
            journal.record(
                entry, revision: applier.store.currentRevision, history: history, now: now, effect: applier.effect)
        }
        _ = applier.takeCommits()
    }

    private func work() throws {
        switch shipper.next(now: now) {
        case .confirm: shipper.finish(.confirmed(true), now: now)
        case .store(let request): shipper.finish(archive.perform(request), now: now)
        case nil: break
        }
        if let line = shipper.position?.line, !wrote(line) { lines.append(line) }
        if shipper.position?.isContinued == true {
            shipper.context.mark = archive.codec.suffix.isEmpty ? .unencrypted : .encrypted
        }
        switch upkeep.next(shipper.position, now: now, timeOfDay: clock.ofDay) {
        case .store(let request): upkeep.finish(archive.perform(request), now: now)
        case .saveBase(let line):
            try applier.backend.commitNow()
            let moment = Moment(index: index, revision: applier.store.currentRevision, time: clock.ofDay)
            let source = BaseSource(
                snapshot: try applier.backend.snapshot(), moment: moment, leases: LeaseConfiguration())
            let base = try SpooledBase(
                source, of: line, codec: archive.codec, on: disk, directory: "member", reserve: 0
            ) { false }
            upkeep.finish(archive.save(base, in: line), now: now)
        case nil: break
        }
    }
}
