import EtcdBolt
import EtcdDisk
import EtcdLineage
import EtcdMVCC
import EtcdRaftMessages
import EtcdWriteAheadLog

/// The file `member/history`: a ``HistoryRecord`` as of the last snapshot or later. The WAL has the rest.
///
/// This folder contains what a member knows about its store outside `db`, so that it outlasts the loss of that file.
package struct HistoryFile: Sendable {
    private let disk: any Disk
    private let member: String
    private let file: SmallFile
    /// Marks that `db` has got new checksums, and that no start has saved what follows from that. They are empty, so that a full disk
    /// has room for them. `exchanged` says that the old checksums were those of another file.
    private let unconfirmed: SmallFile
    private let exchanged: SmallFile
    /// The lineage of the last snapshot that did not come from applying the log, for the start after it.
    private let incoming: SmallFile

    /// The file that belongs to the database in the folder `snapshots`.
    package init(beside snapshots: String, on disk: any Disk) {
        self.disk = disk
        member = parentDirectory(of: snapshots)
        file = SmallFile("history", in: member, on: disk)
        unconfirmed = SmallFile("history.unconfirmed", in: member, on: disk)
        exchanged = SmallFile("history.exchanged", in: member, on: disk)
        incoming = SmallFile("history.incoming", in: member, on: disk)
    }

    /// A leader's snapshot is about to be recorded. One of etcd has no lineage.
    /// - Parameter record: the member's own, which may so far be known from the last snapshot's file alone.
    package func expect(_ lineage: Lineage?, after record: HistoryRecord) throws(DiskError) {
        guard let lineage else {
            try file.write(record.encoded)
            return try incoming.remove()
        }
        // A quorum may be waiting for these syncs.
        let isSaved = read().map { $0.lineage.through >= Self.read(incoming)?.lineage.through ?? 0 } ?? false
        if !isSaved { try file.write(record.encoded) }
        try incoming.write(HistoryRecord(lineage).encoded)
    }

    /// A start is about to record a snapshot of the database, after which the entries before it are not read any more.
    func expect(_ snapshot: SnapshotMetadata, madeFrom log: RestoredLog) throws(DiskError) {
        let record = load(log)
        var lineage = record.lineage
        // The log's commit index may be behind what the database has applied.
        if log.term(at: snapshot.index) == snapshot.term {
            for entry in log.entries where entry.index <= snapshot.index { lineage.note(entry) }
        }
        try expect(lineage.at(snapshot.index), after: record)
    }

    /// Nil if there is no file, or it is not intact. On a full disk, release 0.2.0 gave the file the name of a mark.
    package func read() -> HistoryRecord? { [file, exchanged, unconfirmed].first(where: \.exists).flatMap(Self.read) }

    private static func read(_ file: SmallFile) -> HistoryRecord? { file.read().flatMap(HistoryRecord.init(decoding:)) }

    /// `record` has taken account of the marks, so they are removed.
    package func write(_ record: HistoryRecord) throws(DiskError) {
        try file.write(record.encoded)
        try unconfirmed.remove()
        try exchanged.remove()
    }

    package var decision: DecisionFile { DecisionFile(in: member, on: disk) }

    /// For a member that begins without a log. Its lineage is read from that until its first snapshot.
    func begin() throws(DiskError) {
        try write(HistoryRecord(beginning: Lineage(origin: nil)))
        try incoming.remove()
    }

    /// The directories of etcd and of release 0.1.0 have no file.
    var stored: HistoryRecord {
        if let record = read() { return record }
        var record = file.exists ? HistoryRecord(Lineage(origin: nil)) : HistoryRecord(beginning: Lineage(origin: nil))
        record.isUnrecorded = true
        return record
    }

    /// The database is about to get new checksums, after which nothing else would show that it may be another file.
    func noteRenewal(_ origin: ChecksumOrigin) throws(DiskError) {
        do throws(DiskError) {
            try (origin == .outdated ? exchanged : unconfirmed).create()
        } catch {
            // A disk without room for a name has none for the checksums either.
            guard error.isOutOfSpace else { throw error }
        }
    }

    /// Why the checksums were made anew since a start has last saved the record; `stored` if they were not.
    var renewal: ChecksumOrigin { exchanged.exists ? .outdated : unconfirmed.exists ? .missing : .stored }

    /// The member stops in good order, with all of `store` in its file.
    package func write(_ record: HistoryRecord, leaving store: Store) throws(DiskError) {
        var record = record
        record.leftStore = store.fingerprint
        try write(record)
    }

    /// The record with all entries of `log` that are known as committed.
    func load(_ log: RestoredLog) -> HistoryRecord { continuing(stored, log) }

    /// The same for a database that cannot be opened, so that no start has examined it.
    func load(unexamined log: RestoredLog) -> HistoryRecord {
        var record = load(log)
        if renewal != .stored { record.note(renewal == .outdated ? .otherFile(.unknown) : .lossOfChecksums) }
        return record
    }

    /// The entries up to the snapshot, if the log still shows that the store began empty. That tells the history of a directory
    /// that etcd or release 0.1.0 has left. A log that is kept longer than etcd's default is not read, since it may be huge.
    private func entriesFromBeginning(of restored: RestoredLog) -> [Entry]? {
        let (start, folder) = (restored.snapshot.metadata, restored.log.path)
        guard start.index > 0 else { return [] }
        guard let names = try? disk.list(folder),
            names.count(where: { $0.hasSuffix(".wal") }) <= WriteAheadLog.keptSegments,
            let all = try? WriteAheadLog.read(disk: disk, directory: folder).entries, all.first?.index == 1,
            case let entries = Array(all.prefix { $0.index <= start.index }),
            entries.count == start.index, entries.last?.term == start.term,
            let snapshots = try? WriteAheadLog.validSnapshotEntries(disk: disk, directory: folder),
            !snapshots.contains(where: { $0.term == 1 })
        else { return nil }
        return entries
    }

    func continuing(_ stored: HistoryRecord, _ log: RestoredLog) -> HistoryRecord {
        var record = stored
        // The file has outlasted its log, as when etcd's folders were restored beside it. It then tells as much as none.
        if !record.lineage.admits(term: log.snapshot.metadata.term, at: log.snapshot.metadata.index) {
            record.lineage = Lineage(origin: nil)
        }
        // The file is written before each snapshot and after each forcing. Release 0.1.0 does neither, and leaves `db` its checksums.
        let (seen, forcing) = (record.lineage.through, record.lineage.forcing)
        if log.snapshot.metadata.index > seen || log.entries.contains(where: { $0.index > seen && $0.isForced }) {
            record.isUnrecorded = true
        }
        if record.lineage.origin == nil, let earlier = entriesFromBeginning(of: log) {
            record.lineage = Lineage(origin: Lineage.empty)
            record.lineage.forcing = forcing
            for entry in earlier { record.lineage.note(entry) }
        }
        // A leader's snapshot may have come since the record was written.
        if case let index = log.snapshot.metadata.index, record.lineage.through < index {
            record.note(.copy)
            if let sent = Self.read(incoming)?.lineage, sent.through == index { record.lineage = sent }
        }
        record.lineage = record.lineage.at(log.snapshot.metadata.index)
        for entry in log.entries where entry.index <= log.hardState.commit { record.lineage.note(entry) }
        return record
    }
}
