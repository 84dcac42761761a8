import Crypto
import EtcdApplier
import EtcdBackend
import EtcdBolt
import EtcdConfiguration
import EtcdDisk
import EtcdLineage
import EtcdMVCC
import EtcdMembership
import EtcdRaftMessages
import EtcdStoreV2
import EtcdWriteAheadLog

/// Makes the data directory of a new cluster's member from a saved snapshot. Each member of the cluster gets its own directory from
/// the same file.
package struct SnapshotRestoration {
    /// The path of the snapshot: a database, usually followed by its checksum.
    package var snapshot: String
    /// Whether the checksum must be present and match. A database that was copied from a data directory has none.
    package var checksIntegrity = true
    /// How far the store's revision is raised. Clients that saw later revisions than the snapshot's then never see one
    /// go back. What is older counts as compacted, so that their watches end and their caches are reloaded.
    package var revisionBump: Int64 = 0
    /// The store's revision, if the caller knows it. A compaction may have dropped the changes that show it.
    package var knownRevision: Int64 = 0
    /// If set, a database with much free space is defragmented, provided that this many bytes stay free on the disk.
    package var defragmentationReserve: Int?
    /// How names among the peer URLs are resolved.
    package var comparison = URLComparison()
    /// Called with the bytes copied so far and the total.
    package var progress: (_ done: Int, _ total: Int) -> Void = { _, _ in }
    /// The bytes copied at once. Hashing them takes milliseconds, far longer than handing work to a thread.
    package var chunkSize = 4 << 20
    /// A simulated disk wants smaller segments.
    package var logOptions = WriteAheadLog.Options()
    /// Runs two jobs that share nothing that either changes. A caller that has threads may run them side by side.
    package var runBoth: (_ disk: () -> Void, _ processor: () -> Void) -> Void = { disk, processor in
        disk()
        processor()
    }

    /// The restoration of the snapshot at this path.
    package init(snapshot: String) {
        self.snapshot = snapshot
    }

    /// The length of a checksum, and the minimum unit of a database.
    private static let (checksumSize, sectorSize) = (32, 512)
    /// A raised revision leaves room for more writes than any cluster makes.
    private static let highestRevision = Int64.max - (1 << 48)

    /// Makes the data directory that `configuration` names, which must be empty or absent. After an error it is left
    /// that way.
    package func restore(_ configuration: MemberConfiguration, on disk: any Disk) throws(StartError) {
        try explaining("") { try configuration.checkInitialCluster(comparison) }
        let paths = MemberPaths(configuration)
        let present = try? disk.list(paths.data)
        guard present.map(\.isEmpty) ?? !disk.exists(paths.data) else {
            throw StartError("data-dir \"\(paths.data)\" not empty or could not be read")
        }
        guard configuration.walDirectory.isEmpty || !disk.exists(paths.wal) else {
            throw StartError("wal-dir \"\(paths.wal)\" exists")
        }
        let around = [paths.wal, paths.member].flatMap { Self.missingDirectories(around: $0, disk) }
        do {
            try write(configuration, paths, disk)
        } catch {
            for path in [paths.wal, paths.member] where disk.exists(path) { try? disk.remove(path) }
            // Another restoration may have begun beside this one meanwhile.
            for path in around where (try? disk.list(path)) == [] { try? disk.remove(path) }
            throw error
        }
    }

    /// The directories that have to be made before `path` can be, the innermost first.
    private static func missingDirectories(around path: String, _ disk: any Disk) -> [String] {
        let parent = parentDirectory(of: path)
        return parent == path || disk.exists(parent) ? [] : [parent] + missingDirectories(around: parent, disk)
    }

    private func write(_ configuration: MemberConfiguration, _ paths: MemberPaths, _ disk: any Disk) throws(StartError)
    {
        try explaining("") {
            try createDurably(paths.snapshots, disk)
            try createDurably(parentDirectory(of: paths.wal), disk)
            try copyDatabase(to: paths.database, disk)
            try disk.synchronizeDirectory(paths.snapshots)
        }
        try explaining("\(snapshot) is not a complete snapshot") { try checkDatabase(paths.database, disk) }
        // The log comes last: without it, the directory does not count as a member's, and the restoration can be done
        // again.
        let initial = try explaining("") { try configuration.initialCluster() }
        let members = initial.members(token: configuration.initialClusterToken)
        let confState = ConfState(voters: members.map(\.id).sorted())
        let place = SnapshotMetadata(confState: confState, index: UInt64(members.count), term: 1)
        try explaining("cannot change the database \(paths.database)") {
            try rewrite(paths.database, members, place, disk)
            // Only a start with the log below confirms the store. With an old `--wal-dir` it is a copy in a foreign history.
            try HistoryFile(beside: paths.snapshots, on: disk).write(HistoryRecord(Lineage(origin: nil)))
        }
        let restored = try RestoredLog.create(configuration, paths, disk: disk, options: logOptions)
        try explaining("cannot write \(paths.snapshots)") {
            let tree = KeyTree()
            for member in members { Cluster.record(.added(member), in: tree) }
            try SnapshotDirectory(disk: disk, path: paths.snapshots).save(
                Snapshot(data: tree.encoded(), metadata: place))
            try restored.log.saveSnapshot(
                WALSnapshot(index: place.index, term: place.term, confState: place.confState))
            try restored.log.synchronize()
            try restored.log.close()
            for path in [paths.snapshots, paths.member, paths.data] { try disk.synchronizeDirectory(path) }
        }
    }

    private func copyDatabase(to path: String, _ disk: any Disk) throws {
        let source = try disk.open(snapshot, .read)
        defer { source.close() }
        let size = try source.size()
        let hasChecksum = size % Self.sectorSize == Self.checksumSize
        guard hasChecksum || !checksIntegrity else {
            throw StartError("snapshot missing hash but --skip-hash-check=false")
        }
        let length = hasChecksum ? size - Self.checksumSize : size
        guard length > 0 else { throw StartError("\(snapshot) is empty, not a snapshot") }
        let target = try disk.open(path, .create)
        defer { target.close() }
        var hash = SHA256()
        let buffers = UnsafeMutableRawBufferPointer.allocate(
            byteCount: 2 * min(chunkSize, length), alignment: 4096)
        defer { buffers.deallocate() }
        /// Copies the chunk at `offset`, through the buffer that the chunk before it did not use.
        func copy(at offset: Int) throws -> UnsafeRawBufferPointer {
            let start = offset / chunkSize % 2 * chunkSize
            let chunk = UnsafeMutableRawBufferPointer(
                rebasing: buffers[start..<start + min(chunkSize, length - offset)])
            guard try source.read(into: chunk, at: offset) == chunk.count else {
                throw StartError("\(snapshot) became shorter while it was read")
            }
            try target.write(UnsafeRawBufferPointer(chunk), at: offset)
            target.startWriting(offset..<offset + chunk.count)
            return UnsafeRawBufferPointer(chunk)
        }
        // Each chunk is hashed while the next is copied.
        var next = Result { try copy(at: 0) }
        var done = 0
        while done < length {
            let chunk = try next.get()
            done += chunk.count
            runBoth(
                { if done < length { next = Result { try copy(at: done) } } },
                { if checksIntegrity { hash.update(bufferPointer: chunk) } })
            progress(done, length)
        }
        if checksIntegrity {
            let expected = try source.read(at: length, count: Self.checksumSize)
            let found = Array(hash.finalize())
            guard expected == found else {
                func text(_ bytes: [UInt8]) -> String { "[\(bytes.map(String.init).joined(separator: " "))]" }
                throw StartError("expected sha256 \(text(expected)), got \(text(found))")
            }
        }
        try target.synchronize()
    }

    /// Refuses a file that is not an etcd database. Without a checksum, only its pages can show that a copy is
    /// truncated or damaged.
    private func checkDatabase(_ path: String, _ disk: any Disk) throws {
        // A member's own database has checksums beside it, which fit the copy, too.
        let options = BackendOptions(checksums: ChecksumFile(beside: snapshot, on: disk), readOnly: true)
        let database = try Database(disk: disk, path: path, options: options.database)
        defer { database.close() }
        let transaction = try database.beginRead()
        defer { transaction.close() }
        // A page that is merely lost does no harm.
        if !checksIntegrity, let damage = Check.findings(in: transaction).first(where: { $0.problem != .lost }) {
            throw StartError("\(damage)")
        }
        guard try transaction.bucket(BackendBucket.key.name) != nil else {
            throw StartError("it has no `key` bucket")
        }
    }

    /// Makes the database that of a new cluster: with its members, and with nothing applied but their addition.
    private func rewrite(
        _ path: String, _ members: [Member], _ place: SnapshotMetadata, _ disk: any Disk
    ) throws {
        let checksums = SavedState(beside: parentDirectory(of: path), on: disk).checksums
        let backend = try Backend(disk: disk, path: path, options: BackendOptions(checksums: checksums))
        defer { backend.close() }
        for bucket in [BackendBucket.members, .membersRemoved] {
            for (key, _) in try backend.all(bucket) { backend.delete(bucket, key) }
        }
        for member in members {
            backend.put(.members, Array(Identity.text(member.id).utf8), MemberJSON.encode(member))
        }
        Applier.save(place.confState, in: backend)
        if revisionBump > 0 {
            let newest = max(try backend.newestStoredRevision(), knownRevision)
            guard newest <= Self.highestRevision - revisionBump else {
                throw StartError(
                    "--bump-revision is too large: the revision \(newest) may be raised to \(Self.highestRevision) at most"
                )
            }
            let raised = RevisionKey(main: newest + revisionBump, sub: 0)
            backend.appendKeyValue(raised, [])
            backend.put(.meta, MetaKey.scheduledCompactRevision, raised.bytes)
        }
        backend.setConsistentIndex(place.index, term: place.term)
        try backend.commitNow()
        // A matching checksum says only that the file is as it was saved. No member starts from a history with gaps,
        // unless a raised revision has just made it count as compacted.
        try Store.checkHistory(in: backend)
        guard let reserve = defragmentationReserve,
            try disk.freeBytes(parentDirectory(of: path)) - reserve >= backend.sizeInUse
        else { return }
        try backend.defragment(ifItFrees: backend.fileSize / 10)
    }
}
