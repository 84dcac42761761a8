import EtcdApplier
import EtcdAuth
import EtcdBackend
import EtcdBolt
import EtcdChecksum
import EtcdDisk
import EtcdLease
import EtcdLineage
import EtcdMVCC
import EtcdRaftMessages

/// What a start concludes about the member's history from the files that it finds.
///
/// Nothing is written until ``save(to:)``. A start that ends before that leaves the same evidence to the next.
struct HistoryAtStart {
    var record: HistoryRecord
    /// Whether `db` has been given new checksums since the record was saved, as at the first start after etcd.
    let hasNewChecksums: Bool
    /// Whether this is the first start with a `db` that is not the member's, nor a defragmented copy of the one that it left.
    let meetsOtherFile: Bool

    /// - Parameter isOwnFile: ``RestoredLog/owns(_:)``, before this start has changed the log or the database.
    init(_ file: HistoryFile, _ log: RestoredLog, _ applier: Applier, isOwnFile: Bool?) throws(StoreError) {
        let (stored, backend, start) = (file.stored, applier.backend, log.snapshot.metadata)
        let checksums = [file.renewal, backend.database.checksumOrigin ?? .stored]
        let isOtherFile = checksums.contains(.outdated) || isOwnFile == false
        hasNewChecksums = checksums != [.stored, .stored]
        let isSuspect =
            checksums.contains(.outdated) || isOwnFile == false && stored.standing.writer == .member
            || hasNewChecksums && stored.leftStore != nil
        meetsOtherFile = isSuspect && backend.consistentIndex > 0 && stored.leftStore != applier.store.fingerprint

        // Only a restore leaves a snapshot in term 1, which has no leader. etcd 3.4 applies leases without raising its consistent index.
        if start.term == 1, log.entries.allSatisfy({ $0.term == 1 }), backend.consistentIndex <= start.index,
            hasNewChecksums || stored.lineage.origin == nil
        {
            let lineage = Lineage(origin: try Self.origin(of: applier), through: start.index)
            record = file.continuing(HistoryRecord(beginning: lineage), log)
            return
        }
        record = file.continuing(stored, log)
        record.leftStore = nil
        if backend.consistentIndex == 0 {
            if hasNewChecksums { record.note(.confirmation(revision: 0)) }
        } else if isOtherFile {
            // Also a file that looks like its own: IDs and terms recur in every life of a member.
            record.note(.otherFile(isOwnFile == true ? .anotherProgram : .unknown))
        } else if meetsOtherFile {
            record.note(.otherFile(record.standing.writer))
        } else if hasNewChecksums {
            // The directories of etcd have neither checksums nor a record.
            record.note(record.isUnrecorded ? .copy : .lossOfChecksums)
        }
    }

    /// Lets another history begin here if the store may have left its cluster's. If the leader's store turns out to be the same, the
    /// member takes the leader's lineage again.
    mutating func fork(by forcing: Lineage.Forcing, isForced: Bool, isAlone: Bool, applied: UInt64) {
        if isForced {
            // Whoever forces a new cluster has decided for this store and this log.
            record.note(.opposition(.nobody))
            (record.isChosen, record.lostEntries) = (applied > 0, nil)
        }
        if isForced || meetsOtherFile {
            record.lineage.forcing = forcing
        } else if record.isUnrecorded, isAlone {
            // An unrecorded past may hide either, and a lone member has nobody to ask.
            record.lineage.forcing = Lineage.Forcing(id: forcing.id, index: 0)
        }
        record.isUnrecorded = false
    }

    /// A member with a full disk must start, to get its space back. It saves the record with its next change.
    func save(to file: HistoryFile) throws(DiskError) {
        do throws(DiskError) {
            try file.write(record)
        } catch {
            guard error.isOutOfSpace else { throw error }
        }
    }

    /// The hash of what exists in a restored store. Its history is left out, since backups of one state may be compacted differently.
    private static func origin(of applier: Applier) throws(StoreError) -> UInt64 {
        let revision = applier.store.currentRevision
        var hash: UInt32 = 0
        _ = try applier.store.view().range(key: [0], end: [0]) { hash = CRC32C.update(hash, $0.encoded) }
        // Leases, users and roles make no revision, so two backups may differ in them alone. The auth revision covers passwords.
        let records = applier.lessor.digest ^ applier.auth.state.digest &+ applier.auth.state.revision
        return (UInt64(truncatingIfNeeded: revision) << 32 | UInt64(hash)) ^ records
    }
}

extension Store {
    /// Few enough that a stop does not wait for them.
    private static let fingerprintedRevisions: Int64 = 100

    /// A hash of the store's place in the log and of its newest changes.
    var fingerprint: UInt64 {
        var crc = CRC32C.update(0, Array("\(backend.term) \(currentRevision) \(keyCount)".utf8))
        let first = max(currentRevision - Self.fingerprintedRevisions, compactedRevision + 1)
        _ = try? view().changes(from: first, through: .max, byteLimit: .max) { crc = CRC32C.update(crc, $0.encoded) }
        return backend.consistentIndex << 32 | UInt64(crc)
    }
}
