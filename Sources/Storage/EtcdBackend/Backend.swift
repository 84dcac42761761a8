import EtcdBolt
import EtcdDisk
import EtcdInvariants

/// How a ``Backend`` opens its file.
public struct BackendOptions: Sendable {
    /// The options of the database file.
    public var database: DatabaseOptions

    /// How long writes are gathered before a commit, in milliseconds: etcd's `--backend-batch-interval` default.
    public static let defaultBatchInterval = 100
    /// The number of pending operations that triggers a commit at once: etcd's `--backend-batch-limit` default.
    public static let defaultBatchLimit = 10_000

    /// Options with these settings of the file.
    public init(database: DatabaseOptions = .init()) {
        self.database = database
    }

    /// The default options, with the file's checksums in `checksums`.
    package init(checksums: ChecksumFile?, readOnly: Bool = false) {
        database = DatabaseOptions(readOnly: readOnly)
        database.checksums = checksums
    }
}

/// One state of a database's file.
public struct DatabaseState: Equatable, Sendable {
    /// The number of its newest transaction.
    public var transaction: UInt64
    public var fileSize: Int
    /// In nanoseconds of the system's clock.
    public var modifiedAt: Int64

    package init(transaction: UInt64, fileSize: Int, modifiedAt: Int64) {
        self.transaction = transaction
        self.fileSize = fileSize
        self.modifiedAt = modifiedAt
    }
}

/// Gathers writes and commits them to a Bolt file in batches, as etcd's `backend` does.
///
/// One thread, the owner, calls everything here. It writes into the active generation. ``freezeCommit()`` closes that
/// generation and hands out a ``CommitJob``, which another thread runs while the owner goes on writing into a new one;
/// ``finishCommit(_:)`` then releases the memory. A crash loses the pending writes together with the consistent index
/// that covered them, so the Raft log is applied again from the stored index.
///
/// Reads of the `key` bucket go through a ``BackendView``. ``Defragmentation`` replaces the file with a smaller one.
public final class Backend {
    /// The path of the database file.
    public let path: String
    /// The index of the newest entry that was recorded as applied.
    public private(set) var consistentIndex: UInt64
    /// The term of that entry; 0 when the file was last written by etcd 3.4.
    public private(set) var term: UInt64
    /// The bytes of the file's pages, free ones included, as of the last finished commit; the file itself may be longer,
    /// since it grows in steps.
    public private(set) var fileSize: Int
    /// The bytes of the pages that are not free, as of the last finished commit.
    public private(set) var sizeInUse: Int
    /// The number of open read transactions of the file, which views and snapshots use.
    public var openReadTransactions: Int { database.openReads }

    /// Whether a Raft entry has been written here in part. No commit begins until the rest has followed: the file would
    /// hold half of the entry, and after a crash the entry would be applied again on top of that.
    public var isWithinEntry = false

    /// Whether nothing may be committed.
    package var isReadOnly: Bool { options.database.readOnly }
    /// The damage that was found in the file.
    package var damage: DamageRecord { current.damage }
    /// Creates, on the owner's thread, the check that a snapshot of this moment must pass before it is handed out.
    package var snapshotCheck: (() -> BackendSnapshot.Check)?
    /// Whether the owner removes only changes that it knows to be there, so that one which is not found means damage.
    package var removesKnownChanges = false

    /// Compacted changes, in ascending order, of which each commit removes as many as ``dropLimits`` allow.
    package private(set) var offeredDrops: [RevisionKey] = []
    package var dropLimits = DropLimits()
    /// Whether NOSPACE is raised: all writes wait for them, and no room is left to save.
    package var isOutOfSpace = false
    private var dropGrowth = DropGrowth()
    private var borrowed: BorrowedPages?
    package var leavesOnBorrowedPages: [MovedLeaf] { borrowed?.leaves ?? [] }

    let disk: any Disk
    let options: BackendOptions
    /// The file; for checks from outside.
    package var database: Database { current.database }
    let current: CurrentDatabase
    private var file: FileView
    private var active = Generation()
    private var frozen: FrozenGeneration?

    /// Opens the database file at `path`, creating it and its buckets where they are absent. When another process holds
    /// the file, `waitingForLock` is called once and the call waits.
    public convenience init(
        disk: any Disk, path: String, options: BackendOptions = .init(), waitingForLock: (() -> Void)? = nil
    ) throws(BackendError) {
        try self.init(disk: disk, path: path, options: options, saved: nil, waitingForLock: waitingForLock)
    }

    /// The same, with the location where the file's free pages may have been saved when it was last closed.
    package convenience init(
        disk: any Disk, path: String, options: BackendOptions = .init(), saved: SavedFreeList?,
        waitingForLock: (() -> Void)?
    ) throws(BackendError) {
        let database: Database
        do throws(BoltError) {
            database = try Database(
                disk: disk, path: path, options: options.database, saved: saved, waitingForLock: waitingForLock)
            if !options.database.readOnly { try Self.createBuckets(database) }
        } catch {
            throw .bolt(error)
        }
        try self.init(database, on: disk, options: options)
    }

    /// The backend in a file that is open already. Nothing may be committed.
    package convenience init(reading database: Database, on disk: any Disk) throws(BackendError) {
        try self.init(database, on: disk, options: BackendOptions(database: DatabaseOptions(readOnly: true)))
    }

    private init(_ database: Database, on disk: any Disk, options: BackendOptions) throws(BackendError) {
        self.disk = disk
        self.options = options
        path = database.path
        current = CurrentDatabase(database)
        file = try FileView(database, path: database.path, damage: current.damage)
        fileSize = database.fileSize
        sizeInUse = database.sizeInUse
        consistentIndex = 0
        term = 0
        // Unlike a walk, a lookup may mistake a damaged page for one without the key.
        for bucket in [BackendBucket.meta, .auth, .cluster] { _ = try all(bucket) }
        consistentIndex = try storedNumber(MetaKey.consistentIndex)
        term = try storedNumber(MetaKey.term)
    }

    /// Reads `file`, a state of the file of `other`, on any one thread. It is neither committed nor closed.
    private init(reading file: FileView, of other: Backend) {
        (disk, path, options, current) = (other.disk, other.path, other.options, other.current)
        (consistentIndex, term, fileSize, sizeInUse) = (
            other.consistentIndex, other.term, other.fileSize, other.sizeInUse
        )
        self.file = file
    }

    /// The consistent index in the database file at `path`, which is opened read-only; 0 when it has none.
    public static func consistentIndex(in path: String, on disk: any Disk) throws(BackendError) -> UInt64 {
        do throws(BoltError) {
            let database = try Database(disk: disk, path: path, options: DatabaseOptions(readOnly: true))
            defer { database.close() }
            let transaction = try database.beginRead()
            defer { transaction.close() }
            guard let bytes = try transaction.bucket(BackendBucket.meta.name)?.get(MetaKey.consistentIndex),
                bytes.count == 8
            else { return 0 }
            return bytes.reduce(0) { $0 << 8 | UInt64($1) }
        } catch {
            throw .bolt(error)
        }
    }

    /// New and restored files lack buckets. But one whose name or flags are damaged must not be replaced by an empty one.
    private static func missingBuckets(in reader: ReadTransaction) throws(BoltError) -> [BackendBucket] {
        let present = try reader.topLevelNames()
        let missing = BackendBucket.allCases.filter { !present.contains($0.name) }
        for name in missing.map(\.name) {
            let isMisspelt = present.contains { $0.count == name.count && zip($0, name).count { $0 != $1 } == 1 }
            if isMisspelt { throw .bucketNotFound(name: name) }
        }
        return missing
    }

    private static func createBuckets(_ database: Database) throws(BoltError) {
        let reader = try database.beginRead()
        let missing = try missingBuckets(in: reader)
        reader.close()
        if missing.isEmpty { return }
        let transaction = try database.beginWrite()
        do throws(BoltError) {
            for bucket in missing { _ = try transaction.createBucket(ifAbsent: bucket.name) }
        } catch {
            transaction.rollback()
            throw error
        }
        try transaction.commit()
    }

    private func storedNumber(_ key: [UInt8]) throws(BackendError) -> UInt64 {
        guard let bytes = try get(.meta, key) else { return 0 }
        guard bytes.count == 8 else {
            let name = String(decoding: key, as: UTF8.self)
            throw .corrupt(path: path, what: "`\(name)` in bucket `meta` has \(bytes.count) bytes instead of 8")
        }
        return bytes.reduce(0) { $0 << 8 | UInt64($1) }
    }

    // MARK: Writing

    /// Sets `key` in a bucket other than `key`.
    public func put(_ bucket: BackendBucket, _ key: [UInt8], _ value: [UInt8]) {
        invariant(bucket != .key, "the `key` bucket takes revisions in order")
        active.overlays[bucket.rawValue].updateValue(value, forKey: key)
        active.operations += 1
        active.bytes += key.count + value.count
    }

    /// Removes `key` from a bucket other than `key`.
    public func delete(_ bucket: BackendBucket, _ key: [UInt8]) {
        invariant(bucket != .key, "revisions leave the `key` bucket by compaction")
        active.overlays[bucket.rawValue].updateValue(nil, forKey: key)
        active.operations += 1
        active.bytes += key.count
    }

    /// Adds a change to the `key` bucket; its revision must be above all that were added before.
    public func appendKeyValue(_ key: RevisionKey, _ value: [UInt8]) {
        active.operations += 1
        active.bytes += RevisionKey.length + value.count
        active.log.append(key, value)
    }

    /// Removes a compacted change from the `key` bucket at the next commit. Views may show it until then.
    public func deleteKeyValue(_ key: RevisionKey) {
        active.dropped.append(key)
        active.operations += 1
        active.bytes += RevisionKey.length
    }

    /// The same, at one of the next commits.
    package func offerDrop(_ key: RevisionKey) {
        // A tombstone must not leave before the puts that it hides.
        invariant(offeredDrops.last.map { $0 < key } ?? true, "changes are dropped in the order of their revisions")
        offeredDrops.append(key)
    }

    /// Records that all effects of the Raft entry at `index` have been written here. Stored with the next commit, in
    /// the same transaction as those effects.
    public func setConsistentIndex(_ index: UInt64, term: UInt64) {
        consistentIndex = index
        self.term = term
        active.appliedIndex = AppliedIndex(index: index, term: term)
    }

    /// The puts and deletes that wait in the active generation.
    public var pendingOperations: Int { active.operations }

    /// The bytes of keys and values that wait in the active generation.
    public var pendingBytes: Int { active.bytes }

    // MARK: Reading

    /// The value of `key` in a bucket other than `key`, pending writes included.
    public func get(_ bucket: BackendBucket, _ key: [UInt8]) throws(BackendError) -> [UInt8]? {
        invariant(bucket != .key, "the `key` bucket is read through a view")
        if let pending = active.overlays[bucket.rawValue][key] { return pending }
        if let pending = frozen?.overlays[bucket.rawValue][key] { return pending }
        do throws(BoltError) {
            guard let found = try file.transaction.bucket(bucket.name) else { return nil }
            return try found.get(key).map { [UInt8]($0) }
        } catch {
            throw damage.noting(.bolt(error))
        }
    }

    /// All keys and values of a bucket other than `key` in ascending order, pending writes included.
    public func all(_ bucket: BackendBucket) throws(BackendError) -> [(key: [UInt8], value: [UInt8])] {
        invariant(bucket != .key, "the `key` bucket is read through a view")
        var contents: [[UInt8]: [UInt8]] = [:]
        do throws(BoltError) {
            if let found = try file.transaction.bucket(bucket.name) {
                var cursor = found.cursor()
                var item = try cursor.first()
                while let (key, value) = item {
                    guard let value else { throw .incompatibleValue(key: [UInt8](key)) }
                    contents[[UInt8](key)] = [UInt8](value)
                    item = try cursor.next()
                }
            }
        } catch {
            throw damage.noting(.bolt(error))
        }
        for overlay in [frozen?.overlays[bucket.rawValue] ?? [:], active.overlays[bucket.rawValue]] {
            for (key, value) in overlay { contents[key] = value }
        }
        return contents.sorted { $0.key.lexicographicallyPrecedes($1.key) }.map { ($0.key, $0.value) }
    }

    /// The revision of the last change in the file; 1 when there is none.
    package func newestStoredRevision() throws(BackendError) -> Int64 {
        var cursor = file.keyBucket.cursor()
        return try onFile { () throws(BoltError) in try cursor.last() }.flatMap { RevisionKey($0.key) }?.main ?? 1
    }

    /// The `key` bucket as it is now.
    public func view() -> BackendView {
        BackendView(file: file, frozen: frozen?.log ?? .empty, active: active.log.view)
    }

    /// The whole file as of the last commit, without pending writes.
    public func snapshot() throws(BackendError) -> BackendSnapshot {
        let file = try FileView(database, path: path, damage: damage)
        return BackendSnapshot(file, check: snapshotCheck.map { ($0(), Backend(reading: file, of: self)) })
    }

    /// Walks all pages of the file as of the last commit, and throws the first thing that is wrong with them.
    package func checkPages() throws(BackendError) {
        _ = try onFile { () throws(BoltError) in try Self.missingBuckets(in: file.transaction) }
        guard let finding = Check.findings(in: file.transaction).first else { return }
        throw .corrupt(path: path, what: "\(finding)")
    }

    /// Identifies this state of the database file; nil while writes are uncommitted, or if the disk does not report
    /// modification times.
    public func state() throws(BackendError) -> DatabaseState? {
        guard hasCommittedAll else { return nil }
        do throws(BoltError) {
            guard let state = try database.state() else { return nil }
            return DatabaseState(
                transaction: state.transaction, fileSize: state.length, modifiedAt: state.modifiedAt)
        } catch {
            throw .bolt(error)
        }
    }

    /// Describes what is wrong with the file's pages and its free list. No commit may be in flight.
    package func pageFindings() throws(BackendError) -> [String] {
        try onFile { () throws(BoltError) in try Check.findings(in: database).map(\.description) }
    }

    // MARK: Committing

    /// Whether the file holds all that was written here.
    public var hasCommittedAll: Bool { frozen == nil && active.isEmpty && !isWithinEntry }

    /// Whether a job has been handed out that ``finishCommit(_:)`` has not finished.
    public var isCommitting: Bool { frozen != nil }

    /// Whether ``offeredDrops`` go no faster than new writes for now, since an old view keeps their pages.
    package var dropsWaitForReader: Bool { dropPace != .full }

    /// Whether a view keeps pages that a compaction has freed.
    package var readerKeepsDroppedPages: Bool { dropGrowth.hasDrops(after: database.oldestRead) }

    private var dropPace: DropGrowth.Pace {
        guard !isOutOfSpace else { return .full }
        return dropGrowth.pace(
            readers: (database.oldestRead, database.sizeKeptForReaders), share: dropShare,
            room: max(0, dropLimits.quota) - sizeInUse)
    }

    private var dropShare: Int { dropLimits.share(fileSize: fileSize, sizeInUse: sizeInUse) }

    /// Closes the active generation and returns the job that writes it; nil when nothing is pending, another job is not
    /// finished, or an entry has been written in part (``isWithinEntry``).
    public func freezeCommit() -> CommitJob? {
        guard frozen == nil, !isWithinEntry else { return nil }
        let pace = offeredDrops.isEmpty ? .stopped : dropPace
        if pace == .withWrites { dropGrowth.notePause() }
        let share = pace == .full ? dropShare : 0
        guard !active.isEmpty || share > 0 else { return nil }
        let generation = active.frozen(dropsAreKnown: removesKnownChanges)
        active = Generation()
        frozen = generation
        return CommitJob(
            generation: generation, offered: pace == .stopped ? [] : offeredDrops,
            budget: dropLimits.budget(share: share, newBytes: generation.bytes, fileSize: fileSize),
            borrowed: borrowed ?? BorrowedPages(from: fileSize), current: current,
            path: path)
    }

    /// Finishes a job that has run. Views made from now on read its writes from the file.
    public func finishCommit(_ job: CommitJob) {
        invariant(frozen != nil, "a commit is finished once")
        guard let outcome = job.takeOutcome() else {
            invariantFailure("a commit is finished after its job has run without an error")
        }
        if job.hasDrops {
            dropGrowth.note(moved: job.movedBytes, by: outcome.view.transaction.id, oldestRead: database.oldestRead)
            offeredDrops = Array(offeredDrops.dropFirst(job.takenDrops.load(ordering: .acquiring)))
            borrowed = offeredDrops.isEmpty ? nil : outcome.borrowed
        }
        file = outcome.view
        fileSize = outcome.fileSize
        sizeInUse = outcome.sizeInUse
        frozen = nil
    }

    /// Commits pending writes on this thread, for start-up, shutdown and tests. All jobs must be finished. Within an
    /// entry nothing is committed, because the log still has the entry.
    public func commitNow() throws(BackendError) {
        invariant(frozen == nil, "no other commit is in flight")
        guard let job = freezeCommit() else { return }
        try job.run()
        finishCommit(job)
    }

    /// Stores the free list in a large file, so that a reader that trusts that list (`synchronizesFreelist`) opens it
    /// quickly. Everything is committed, and only ``close()`` may follow.
    public func leaveForNextOpening() throws(BackendError) {
        guard hasCommittedAll, fileSize >= SavedFreeList.usualLeastBytes else { return }
        do throws(BoltError) { try database.storeFreeList() } catch { throw .bolt(error) }
    }

    /// Closes the file. Pending writes are dropped, so commit first.
    public func close() {
        database.close()
    }

    /// Switches to `view`, which shows `database` and has the same content as the current view, and returns the current
    /// one.
    func adopt(_ view: FileView, of database: Database) -> FileView {
        defer { file = view }
        // The new file counts its transactions anew.
        (dropGrowth, borrowed) = (DropGrowth(), nil)
        fileSize = database.fileSize
        sizeInUse = database.sizeInUse
        return file
    }
}
