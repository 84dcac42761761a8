import EtcdBackend
import EtcdBolt
import EtcdConfiguration
import EtcdDisk
import EtcdLineage
import EtcdMembership
import EtcdRaftMessages
import EtcdStoreV2
import EtcdWriteAheadLog

/// The data directory of a member whose log is whole and whose database is not. No other process can use it while this is open,
/// because the log is locked.
package struct DamagedDirectory {
    /// With this many files set aside, the disk or the machine is at fault, and repairs stop.
    private static let damagedFileLimit = 1_000
    private static let damagedPrefix = "db.damaged."

    package let paths: MemberPaths
    package let snapshots: SnapshotDirectory
    /// The history that this member had.
    package var lineage: Lineage { history.lineage }
    private let history: HistoryRecord
    /// The peer URLs of the other members, as far as the log and the flags know them. There is at least one.
    package let peers: [[String]]
    /// The databases that earlier repairs have set aside.
    package let damagedFiles: Int
    package var mark: RepairMark
    private var restored: RestoredLog
    private let stateMachine: StateMachineFiles
    /// The bytes that stay free for the log: two segments.
    private let reserve: Int

    package var memberID: UInt64 { restored.memberID }
    package var clusterID: UInt64 { restored.clusterID }
    package var damage: DatabaseDamage { mark.damage }
    /// Whether the file is known to have writes that the cluster lacks.
    package var hasOwnWrites: Bool { mark.hasOwnWrites || mark.damage.kind == .ahead }
    /// Whether somebody else has written the file since it was last confirmed.
    package var isRewritten: Bool { history.standing.writer != .member }
    /// What an operator has decided by now.
    package var decision: Decision? { mark.decision }

    /// Opens the log and marks the directory, so that the repair continues after a crash. Throws if no repair is possible;
    /// with `namesKeys` the error then says which keys are affected, as that of a failed start does by itself.
    package init(
        _ configuration: MemberConfiguration, damage: DatabaseDamage, namesKeys: Bool, disk: any Disk,
        logOptions: WriteAheadLog.Options
    ) throws(StartError) {
        let (paths, cause) = (MemberPaths(configuration), damage.description)
        let snapshots = SnapshotDirectory(disk: disk, path: paths.snapshots)
        guard DataDirectory.exists(configuration, on: disk) else { throw StartError(cause) }
        restored = try .open(paths, disk: disk, options: logOptions, applied: 0)
        try restored.checkLog()
        peers = Self.peers(restored, configuration)
        let earlier = RepairMark(paths, on: disk)
        guard !ForceMark(configuration, on: disk).isNewlyGiven else {
            let anyway = earlier == nil ? "" : ", or use it as it is with `etcdutl decide --keep`"
            throw StartError("\(cause); force the new cluster from a member whose database is whole\(anyway)")
        }
        // A failed start gives advice for a member that has others, and is not repaired.
        let advice = cause.firstRange(of: "; \(Cluster.replacementAdvice)")
        guard restored.members.voters != [restored.memberID], !peers.isEmpty else {
            var cause = cause
            if let advice { cause.replaceSubrange(advice, with: "; restore a backup") }
            let keys =
                namesKeys
                ? " (\(DamagedKeys.summary(ofDatabaseAt: paths.database, checksums: paths.checksums, on: disk)))" : ""
            throw StartError("\(cause)\(keys); there is no other voting member to repair this one from")
        }
        var damage = damage
        damage.description = String(cause[..<(advice?.lowerBound ?? cause.endIndex)])
        let mark = earlier ?? RepairMark(damage, clusterID: restored.clusterID, paths, on: disk)
        damagedFiles = Self.damagedNumbers(paths, on: disk).count
        guard damagedFiles < Self.damagedFileLimit else {
            throw StartError(
                "\(damage); this member was repaired \(damagedFiles) times: check its disk and memory, and move "
                    + "\(paths.snapshots)/\(Self.damagedPrefix)* elsewhere")
        }
        try explaining("cannot begin the repair of \(paths.database)") {
            do throws(DiskError) {
                try mark.write()
            } catch {
                // The member says that it has no room, and nothing is replaced before the mark is there.
                guard error.isOutOfSpace else { throw error }
            }
            // Stores of an interrupted repair take the room. The next one is newer than any of them.
            try snapshots.removeUnfinished()
            try snapshots.removeDatabases(below: .max)
        }
        self.paths = paths
        self.snapshots = snapshots
        self.mark = mark
        history = HistoryFile(beside: paths.snapshots, on: disk).load(unexamined: restored)
        reserve = 2 * logOptions.segmentSize
        stateMachine = StateMachineFiles(
            configuration, disk: disk, snapshots: snapshots, database: paths.database, memberID: restored.memberID,
            clusterID: restored.clusterID)
    }

    /// Every address that another member is known to have had. One that is out of date costs a request.
    private static func peers(_ log: RestoredLog, _ configuration: MemberConfiguration) -> [[String]] {
        // Flags that do not name this member are defaults, or those of another cluster.
        let initial = (try? configuration.ownInitialPeerURLs()) == nil ? nil : try? configuration.initialCluster()
        let flagged = initial?.peerURLs(except: configuration.name) ?? []
        var peers: [[String]] = []
        for urls in log.memberRecords.filter({ $0.id != log.memberID }).map(\.peerURLs) + flagged.map({ [$0] })
        where !urls.isEmpty && !peers.contains(urls) {
            peers.append(urls)
        }
        return peers
    }

    /// The numbers of the databases that repairs have set aside.
    package static func damagedNumbers(_ paths: MemberPaths, on disk: any Disk) -> [Int] {
        ((try? disk.list(paths.snapshots)) ?? []).filter { $0.hasPrefix(damagedPrefix) }
            .compactMap { UInt32($0.dropFirst(damagedPrefix.count)).map(Int.init) }
    }

    /// The bytes that a store may take.
    package var room: Int { max(0, ((try? snapshots.roomForDatabase()) ?? .max) - reserve) }

    /// Removes the mark, and returns true, if the database may be used again: it reads well, is another file, or an operator keeps it.
    package func releaseDatabase() -> Bool { !mark.holds(for: restored) && (try? mark.remove()) != nil }

    /// Whether the database that came with the snapshot at `index` has every write that can be read in this member's. If not, it
    /// is removed.
    package mutating func isCovered(bySnapshotAt index: UInt64) throws(BackendError) -> Bool {
        let disk = snapshots.disk
        let options = BackendOptions(checksums: stateMachine.saved.checksums, readOnly: true)
        let own: Backend
        do {
            own = try Backend(disk: disk, path: paths.database, options: options)
        } catch {
            guard damage.kind == .corrupt || error.isDamage || !disk.exists(paths.database) else { throw error }
            return true
        }
        defer { own.close() }
        let successor = try Successor(at: snapshots.databasePath(index: index), on: disk)
        let view = own.view()
        // What still reads in a corrupt file may be right. A whole one is known to differ, and unless confirmed may be anybody's.
        let isCorrupt = damage.kind == .corrupt
        // Another value is damage only in the file that this member has written.
        let foreignWrite =
            isCorrupt || isRewritten
            ? successor.firstDifference(from: view, since: 0) : successor.firstForeignWrite(in: view)
        let isOwn =
            restored.owns(own) != false && (isCorrupt ? history.standing.writer != .unknown : history.isConfirmed)
        if foreignWrite == nil {
            if isOwn { return true }
            if successor.knowsAllKeys(of: view), !successor.mayUndoCompactedDelete(of: own) { return true }
        }
        // First the room that the mark needs.
        _ = try? snapshots.removeDatabases(below: .max)
        try? mark.noteOwnWrites()
        return false
    }

    /// Makes the database that came with `snapshot` and `lineage` this member's, and returns where the old one is now, if there was one.
    ///
    /// The mark is removed last, so after a crash at any step the repair begins again.
    package mutating func install(_ snapshot: Snapshot, of lineage: Lineage) throws(StartError) -> String? {
        let (place, disk) = (snapshot.metadata, snapshots.disk)
        let committed = max(restored.hardState.commit, restored.snapshot.metadata.index)
        guard place.index >= committed, place.confState.isWhole,
            place.index > committed || restored.term(at: place.index) == place.term
        else {
            throw StartError(
                "the leader's store at index \(place.index) of term \(place.term) does not continue this member's log, which has "
                    + "committed index \(committed); \(Cluster.replacementAdvice)")
        }
        return try explaining("cannot finish the repair of \(paths.database)") {
            try mark.write()
            let aside = try setDatabaseAside()
            try HistoryFile(beside: paths.snapshots, on: disk).write(HistoryRecord(lineage))
            try record(snapshot)
            try stateMachine.takeSentDatabase(index: place.index).close()
            try mark.remove()
            return aside
        }
    }

    private func setDatabaseAside() throws -> String? {
        let disk = snapshots.disk
        guard disk.exists(paths.database) else { return nil }
        var number = (Self.damagedNumbers(paths, on: disk).max() ?? 0) + 1
        while disk.exists("\(paths.snapshots)/\(Self.damagedPrefix)\(number)") { number += 1 }
        let aside = "\(paths.snapshots)/\(Self.damagedPrefix)\(number)"
        try disk.rename(paths.database, to: aside)
        // `etcdutl salvage` looks for them there.
        if disk.exists(paths.checksums) { try disk.rename(paths.checksums, to: aside + ".checksums") }
        try disk.synchronizeDirectory(paths.snapshots)
        return aside
    }

    /// Lets the log begin at `snapshot`. The entries after it stay, unless the log has another entry at its index: then they
    /// can never be committed. The vote stays for as long as its term does.
    private mutating func record(_ snapshot: Snapshot) throws {
        let place = snapshot.metadata
        guard place.index > restored.snapshot.metadata.index else { return }
        try snapshots.save(snapshot)
        try restored.log.saveSnapshot(WALSnapshot(index: place.index, term: place.term, confState: place.confState))
        if place.term > restored.hardState.term { (restored.hardState.term, restored.hardState.vote) = (place.term, 0) }
        restored.hardState.commit = place.index
        try restored.append([])
    }

    package func close() { try? restored.log.close() }
}
