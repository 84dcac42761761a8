import EtcdDisk

/// A tightly packed copy of a database, made chunk by chunk in order of buckets and keys while the original stays in
/// use.
///
/// Each chunk is read from the state that is the newest when it begins, so no old state is held for long. Later changes
/// ahead of the copy's position are read when the copy gets there. Changes behind the position
/// (``hasCopied(bucket:key:)``) have to be written into the copy by its owner, with the next chunk. When
/// ``advance(bytes:records:catchingUp:)`` returns true the copy holds what the original held when that call began.
///
/// Its owner is the writer of the original: no commit of the original may run during a call.
public final class CompactCopy {
    /// The copy. It is not durable before ``makeDurable()``, whatever was committed to it.
    public let target: Database
    private let source: Database
    /// The buckets, from the top level down, that the position is in; empty on the top level.
    private var path: [[UInt8]] = []
    /// The last copied key or bucket in the innermost of them; nil at its beginning.
    private var last: [UInt8]?
    private var isComplete = false
    /// The leaves of the original from which the open transaction has borrowed.
    private var borrowed: [PageView] = []

    /// Begins the copy of `source` in a new file at `path`, where there must be no file or an empty one. The page size
    /// and the kind of free list are the original's. Throws what opening throws.
    public convenience init(of source: Database, at path: String, on disk: any Disk) throws(BoltError) {
        try self.init(of: source, at: path, on: disk, checksums: nil, isTemporary: false)
    }

    /// Begins a copy that will replace `source`, with checksums if that has some. ``replaceChecksums()`` or
    /// ``discardChecksums()`` ends it.
    package convenience init(replacing source: Database, at path: String, on disk: any Disk) throws(BoltError) {
        let next = source.file.checksums?.place.next
        if let next, next.disk.exists(next.path) { try onDisk { () throws(DiskError) in try next.remove() } }
        try self.init(of: source, at: path, on: disk, checksums: next, isTemporary: true)
    }

    private init(of source: Database, at path: String, on disk: any Disk, checksums: ChecksumFile?, isTemporary: Bool)
        throws(BoltError)
    {
        self.source = source
        var options = source.options
        options.checksums = checksums
        options.pageSize = source.pageSize
        options.readOnly = false
        target = try Database(
            disk: disk, path: path, options: options, saved: nil, isTemporary: isTemporary, waitingForLock: nil)
        target.synchronizesCommits = false
    }

    /// Whether the copy has passed the entry `key` of the top-level bucket `name`.
    public func hasCopied(bucket name: [UInt8], key: [UInt8]) -> Bool {
        if isComplete { return true }
        guard let open = path.first else {
            guard let last else { return false }
            return !last.lexicographicallyPrecedes(name)
        }
        if name != open { return name.lexicographicallyPrecedes(open) }
        guard let reached = path.count > 1 ? path[1] : last else { return false }
        return !reached.lexicographicallyPrecedes(key)
    }

    /// Copies entries until it has copied `bytes` bytes or `records` records, after `catchingUp` has written what
    /// changed behind the position. Returns whether the copy is complete.
    ///
    /// After an error the copy is useless. Throws what reading and committing throw.
    public func advance(
        bytes: Int, records: Int, catchingUp: (WriteTransaction) throws(BoltError) -> Void = { _ in }
    ) throws(BoltError) -> Bool {
        let state = try source.beginRead()
        defer { state.close() }
        var chunk = Chunk(bytes: bytes, records: records)
        return try advance(from: state, chunk: &chunk, catchingUp: catchingUp)
    }

    /// Returns when everything committed to the copy is on stable storage. Each later commit is durable when it
    /// returns.
    public func makeDurable() throws(BoltError) {
        try target.makeDurable()
    }

    /// Returns when the chunks so far are on stable storage, so that ``makeDurable()`` has less to wait for.
    public func synchronize() throws(BoltError) {
        try onDisk { () throws(DiskError) in try target.file.file.synchronize() }
    }

    /// Returns when the disk has been given their pages, which takes half as long. After an error the copy is useless.
    package func writeBack() throws(BoltError) {
        try onDisk { () throws(DiskError) in try target.file.file.writeBack() }
    }

    /// To be called once the copy durably has the original's name.
    package func replaceChecksums() throws(BoltError) {
        guard let old = source.file.checksums else { return }
        try onDisk { () throws(DiskError) in try target.file.checksums?.replace(old) }
    }

    /// To be called when the copy is abandoned. The next opening removes what this cannot.
    package func discardChecksums() { try? target.file.checksums?.discard() }

    /// How much one chunk may still take.
    struct Chunk {
        var bytes: Int
        var records: Int
        /// The root pages of the buckets that the chunk has entered. In a damaged file a bucket may contain itself, and
        /// that ends the copy.
        var roots = PageBits()

        var isFull: Bool { bytes <= 0 || records <= 0 }
    }

    func advance(
        from state: ReadTransaction, chunk: inout Chunk, catchingUp: (WriteTransaction) throws(BoltError) -> Void
    ) throws(BoltError) -> Bool {
        // Checksums name their state by its meta page, so the copy's must differ from all that the original has had.
        if target.file.checksums != nil { target.leastTransaction = state.meta.transaction + 1 }
        defer { borrowed = [] }
        let write = try target.beginWrite()
        do throws(BoltError) {
            try catchingUp(write)
            while !isComplete && !chunk.isFull { try copyOneBucket(from: state, to: write, &chunk) }
        } catch {
            write.rollback()
            throw error
        }
        // Values are borrowed from `state` until here.
        try write.commit()
        // They have new checksums now, so they must not have changed before they were copied.
        for leaf in borrowed { try state.space.verify(leaf) }
        return isComplete
    }

    /// Copies entries of the bucket at the position until it ends, a bucket inside it begins, or the chunk is full.
    private func copyOneBucket(
        from state: ReadTransaction, to write: WriteTransaction, _ chunk: inout Chunk
    ) throws(BoltError) {
        var original = state.rootBucket
        for name in path {
            guard let next = try original.bucket(name) else { throw .bucketNotFound(name: name) }
            original = next
        }
        let copy = try open(path, in: write)
        if last == nil && original.sequence != 0 { try copy?.setSequence(original.sequence) }
        var cursor = original.scanningCursor()
        // The next possible key after the last one is the same key with a zero byte appended.
        var element = if let last { try cursor.seek(last + [0]) } else { try cursor.first() }
        var reached: UnsafeRawBufferPointer?
        defer { if let reached { last = [UInt8](reached) } }
        while let (key, value) = element {
            guard let value else {
                reached = nil
                return try enter([UInt8](key), of: original, &chunk)
            }
            if let leaf = cursor.leaf, leaf.base != borrowed.last?.base { borrowed.append(leaf) }
            if reached == nil { try copy?.appendBorrowed(key, value) } else { try copy?.putBorrowed(key, value) }
            reached = key
            chunk.bytes -= key.count + value.count
            chunk.records -= 1
            if chunk.isFull { return }
            element = try cursor.next()
        }
        reached = nil
        if let name = path.popLast() { last = name } else { isComplete = true }
    }

    /// Goes to the beginning of the bucket `name` in `parent`.
    private func enter(_ name: [UInt8], of parent: Bucket, _ chunk: inout Chunk) throws(BoltError) {
        guard path.count < BoltLimit.bucketDepth else { throw .bucketsTooDeep }
        guard let bucket = try parent.bucket(name) else { throw .bucketNotFound(name: name) }
        if bucket.header.root != 0 {
            // Read first, so that the page number is known to lie within the file.
            _ = try bucket.space.page(bucket.header.root)
            guard !chunk.roots.contains(bucket.header.root) else {
                throw .damagedPage(id: bucket.header.root, defect: .usedTwice)
            }
            chunk.roots.insert(bucket.header.root)
        }
        path.append(name)
        last = nil
        chunk.records -= 1
    }

    /// The copy's bucket at `path`, created where needed; nil for the top level, which holds buckets only.
    private func open(_ path: [[UInt8]], in write: WriteTransaction) throws(BoltError) -> WritableBucket? {
        guard let first = path.first else { return nil }
        var bucket = try write.createBucket(ifAbsent: first)
        for name in path.dropFirst() { bucket = try bucket.createBucket(ifAbsent: name) }
        bucket.fillPercent = 0.9
        return bucket
    }
}

extension Database {
    /// Bytes and records after which ``compactCopy(to:on:)`` commits, so that its memory stays bounded (etcd's
    /// defragmentation commits every 10,000 records).
    private static let copyCommitSize = 8 << 20
    private static let copyCommitRecords = 10_000

    /// Copies all buckets of the newest state into a new file at `path`, as ``CompactCopy`` does. The copy is durable when
    /// this returns. Throws what opening, reading and committing throw.
    public func compactCopy(to path: String, on disk: any Disk) throws(BoltError) {
        let state = try beginRead()
        defer { state.close() }
        let copy = try CompactCopy(of: self, at: path, on: disk)
        defer { copy.target.close() }
        var chunk = CompactCopy.Chunk(bytes: 0, records: 0)
        repeat {
            chunk.bytes = Self.copyCommitSize
            chunk.records = Self.copyCommitRecords
        } while try !copy.advance(from: state, chunk: &chunk, catchingUp: { _ in })
        try copy.makeDurable()
    }
}
