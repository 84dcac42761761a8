import EtcdBackend
import EtcdInvariants

/// The key space with its history, and the place to begin reading this module.
///
/// As in etcd, an index in memory (`KeyIndex`) leads from keys to revisions, and the backend from revisions to
/// key-values. Reads go through a ``StoreView``, which never changes.
///
/// One thread, the owner, calls everything here; other threads read through the views of ``publisher``. A write
/// transaction is `begin()`, any number of writes and ranges, `end()`; its changes share one revision. A long one
/// begins with ``beginLong(changes:)``, and the owner may do other work before it ends.
public final class Store {
    /// Where the store keeps its data.
    public let backend: Backend
    /// Hands views to readers on other threads.
    public let publisher: StorePublisher
    /// The revision of the newest transaction that wrote; 1 when there was none.
    public internal(set) var currentRevision: Int64
    /// The revision of the newest accepted compaction; -1 when there was none, as etcd reports it.
    public internal(set) var compactedRevision: Int64
    /// The newest revision whose compaction is complete; -1 when there is none.
    public internal(set) var finishedCompaction: Int64
    /// The changes that compactions have dropped since this store was made.
    public internal(set) var droppedChanges = 0

    /// Why the store must not be used any more: a key-value that a write replaced could not be read. Going on would
    /// spread the damage to clients.
    public private(set) var damage: StoreError?

    /// Whether the index came from a ``SavedIndex``.
    package let hasSavedIndex: Bool
    /// The records that were removed as the store was opened; see `Leftovers.swift`. Nil if there may be some that
    /// cannot be identified.
    package let removedLeftovers: Int?
    /// The last compaction that has walked this index. Keys that are unchanged since before it have nothing to drop.
    var walkedCompaction = Int64.min

    let index: KeyIndex
    var compaction: CompactionProgress?
    /// Tells a key's lease before the open transaction, or 0. Without it, leases are read from the file.
    package var attachedLease: (([UInt8]) -> Int64)?
    private var restoredLeases: [(key: [UInt8], lease: Int64)]
    private var changes: [Change] = []
    private var changedBytes = 0
    private var replacedBytes = 0
    /// Whether a write transaction is open.
    private(set) var isWriting = false
    /// The index from before the open long transaction, for views.
    private var before: IndexSnapshot?

    /// Restores the store from what the backend holds. ``compactionStep(limit:)`` continues a compaction that was
    /// accepted but not completed. A store that replaces another one takes over its `publisher`, which shows the old
    /// store's views until ``publish()`` is called.
    ///
    /// - Parameter saved: where the key index may have been saved when the database was last closed.
    public init(
        backend: Backend, publisher: StorePublisher? = nil, saved: SavedIndex? = nil
    ) throws(StoreError) {
        if let saved { removedLeftovers = try saved.removeLeftovers(from: backend) } else { removedLeftovers = 0 }
        let found = saved?.take(for: backend)
        let restored: Restoration
        if let found { restored = found } else { restored = try Restoration.run(backend) }
        hasSavedIndex = found != nil
        self.backend = backend
        backend.removesKnownChanges = true
        index = restored.index
        currentRevision = restored.currentRevision
        compactedRevision = restored.compactedRevision
        finishedCompaction = restored.finishedCompaction
        restoredLeases = restored.leases
        if restored.finishedCompaction < restored.compactedRevision {
            compaction = CompactionProgress(revision: restored.compactedRevision)
        }
        self.publisher =
            publisher
            ?? StorePublisher(
                StoreView(
                    index: restored.index.snapshot(), backend: backend.view(),
                    currentRevision: restored.currentRevision, compactedRevision: restored.compactedRevision))
    }

    /// The keys that were attached to leases when the store was restored. Only the first call returns them.
    public func takeRestoredLeases() -> [(key: [UInt8], lease: Int64)] {
        defer { restoredLeases = [] }
        return restoredLeases
    }

    /// The number of keys that exist at the current revision.
    public var keyCount: Int { index.reader.liveCount }

    // MARK: Transactions

    /// Begins a write transaction.
    public func begin() {
        invariant(!isWriting, "write transactions do not nest")
        isWriting = true
    }

    /// Begins a write transaction within which views may be taken. They show the state before it, until it ends.
    ///
    /// Its writes go to the backend one by one: until it ends no commit may begin, see ``Backend/isWithinEntry``.
    ///
    /// - Parameter changes: About how many changes there will be. Without room for them, the growing list would be
    ///   copied repeatedly.
    public func beginLong(changes: Int = 0) {
        before = index.snapshot()
        begin()
        self.changes.reserveCapacity(changes)
    }

    /// Sets `key` and returns the transaction's revision. `lease` is 0 for none.
    @discardableResult
    public func put(key: [UInt8], value: [UInt8], lease: Int64) -> Int64 {
        key.withUnsafeBytes { key in
            value.withUnsafeBytes { value in put(key: key, value: value, lease: lease) }
        }
    }

    /// Sets `key` and returns the transaction's revision. `lease` is 0 for none.
    @discardableResult
    public func put(key: UnsafeRawBufferPointer, value: UnsafeRawBufferPointer, lease: Int64) -> Int64 {
        invariant(isWriting, "writes belong to a transaction")
        let main = currentRevision + 1
        let sub = Int64(changes.count)
        let outcome = index.put(key, main: main, sub: sub, isLeased: lease != 0)
        let bytes = StoredKeyValue.encode(
            key: key, value: value, createRevision: outcome.state.created, modRevision: main,
            version: outcome.state.version, lease: lease)
        index.noteStored(bytes, of: outcome)
        let previousLease = self.previousLease(of: key, outcome.previous)
        backend.appendKeyValue(RevisionKey(main: main, sub: sub), bytes)
        changedBytes += bytes.count
        replacedBytes += outcome.previous?.storedCount ?? 0
        changes.append(
            Change(
                isDelete: false, encodedKeyValue: bytes, revision: Revision(main: main, sub: sub),
                createRevision: outcome.state.created, version: outcome.state.version, lease: lease,
                previousLease: previousLease))
        return main
    }

    /// Deletes the keys in `key..<end`, or `key` alone when `end` is nil, and returns how many there were.
    @discardableResult
    public func deleteRange(key: [UInt8], end: [UInt8]?) -> Int {
        deleteRange(key: key, end: end, limit: .max).deleted
    }

    /// Deletes at most `limit` of the keys in `key..<end`, or `key` alone when `end` is nil. Returns how many it has
    /// deleted, and the key to continue with when there are more.
    public func deleteRange(key: [UInt8], end: [UInt8]?, limit: Int) -> (deleted: Int, next: [UInt8]?) {
        invariant(isWriting, "writes belong to a transaction")
        invariant(limit > 0, "at least one key is deleted at a time")
        let before = changes.count
        let next = key.withUnsafeBytes { start -> [UInt8]? in
            guard let end else {
                delete(start)
                return nil
            }
            return end.withUnsafeBytes { end in
                let range = KeyRange(start: start, end: end)
                if range.isEmpty { return nil }
                let main = currentRevision + 1
                var deleted: [(key: KeyBytes, previous: KeyState)] = []
                let next = index.tombstones(
                    from: start, to: range.bound, main: main, sub: Int64(before), limit: limit
                ) { key, previous in deleted.append((key, previous)) }
                for (key, previous) in deleted { note(deletionOf: key.bytes, previous, main: main) }
                return next.map { [UInt8]($0.bytes) }
            }
        }
        return (changes.count - before, next)
    }

    /// Deletes `key` if it exists. The caller knows that it is attached to `lease`.
    public func delete(key: [UInt8], attachedTo lease: Int64) {
        invariant(isWriting, "writes belong to a transaction")
        key.withUnsafeBytes { delete($0, lease: lease) }
    }

    /// `lease` is the one that `key` is attached to; nil means to look it up.
    private func delete(_ key: UnsafeRawBufferPointer, lease: Int64? = nil) {
        let main = currentRevision + 1
        guard index.reader.state(of: key, at: .max) != nil,
            let previous = index.tombstone(key, main: main, sub: Int64(changes.count))
        else { return }
        note(deletionOf: key, previous, main: main, lease: lease)
    }

    private func note(deletionOf key: UnsafeRawBufferPointer, _ previous: KeyState, main: Int64, lease: Int64? = nil) {
        let previousLease = lease ?? self.previousLease(of: key, previous)
        let sub = Int64(changes.count)
        backend.appendKeyValue(
            RevisionKey(main: main, sub: sub, isTombstone: true), StoredKeyValue.encodeTombstone(key: key))
        let event = StoredKeyValue.encodeDeletion(key: key, modRevision: main)
        changedBytes += event.count
        replacedBytes += previous.storedCount
        changes.append(
            Change(
                isDelete: true, encodedKeyValue: event,
                revision: Revision(main: main, sub: sub), createRevision: 0, version: 0, lease: 0,
                previousLease: previousLease))
    }

    /// The changes of the open transaction so far.
    public var pendingChanges: [Change] { changes }

    /// Ends the write transaction. Views published from now on show it.
    public func end() -> Commit {
        invariant(isWriting, "a transaction ends after it began")
        isWriting = false
        before = nil
        if !changes.isEmpty { currentRevision += 1 }
        defer {
            changes = []
            changedBytes = 0
            replacedBytes = 0
        }
        return Commit(
            revision: currentRevision, changes: changes, byteCount: changedBytes, replacedByteCount: replacedBytes)
    }

    // MARK: Reading by the owner

    /// The newest revision that a read sees. Within a transaction that has written, it is the transaction's own.
    public var visibleRevision: Int64 { changes.isEmpty ? currentRevision : currentRevision + 1 }

    private var reader: RangeReader {
        RangeReader(
            index: index.reader, backend: backend.view(), currentRevision: visibleRevision,
            compactedRevision: compactedRevision)
    }

    /// Visits the key-values of a range as ``StoreView`` does; within a transaction its own writes are seen, and the
    /// returned revision is the transaction's once it has written.
    public func range(
        key: UnsafeRawBufferPointer, end: UnsafeRawBufferPointer?, revision: Int64 = 0, limit: Int = 0,
        countOnly: Bool = false, visit: (RawKeyValue) -> Void
    ) throws(StoreError) -> (count: Int, revision: Int64) {
        let reader = reader
        let count = try reader.range(
            KeyRange(start: key, end: end), at: revision, limit: limit, countOnly: countOnly, visit: visit)
        return (count, reader.currentRevision)
    }

    /// Visits the key-values of a range as ``StoreView`` does, the transaction's own writes included.
    public func range(
        key: [UInt8], end: [UInt8]?, revision: Int64 = 0, limit: Int = 0, countOnly: Bool = false,
        visit: (RawKeyValue) -> Void
    ) throws(StoreError) -> (count: Int, revision: Int64) {
        try withRange(key, end) { (keys) throws(StoreError) in
            try range(
                key: keys.start, end: keys.end, revision: revision, limit: limit, countOnly: countOnly, visit: visit)
        }
    }

    /// Visits the key-values of a range until `visit` returns false, as ``StoreView`` does, the transaction's own writes
    /// included.
    public func scan(
        from key: [UInt8], to end: [UInt8], revision: Int64, visit: (RawKeyValue) -> Bool
    ) throws(StoreError) {
        let reader = reader
        try withRange(key, end) { (range) throws(StoreError) in
            try reader.scan(range, at: revision, visit: visit)
        }
    }

    /// Visits a range whose values are not wanted, and returns its count; see ``RangeReader/keys(_:at:limit:visit:)``.
    package func keys(
        key: [UInt8], end: [UInt8]?, revision: Int64, limit: Int, visit: (RawKeyValue) -> Void
    ) throws(StoreError) -> Int {
        try withRange(key, end ?? key + [0]) { (range) throws(StoreError) in
            try reader.keys(range, at: revision, limit: limit, visit: visit)
        }
    }

    /// The stored bytes of up to `limit` key-values of a range (0 for all), by the index. Counting stops above `most`.
    package func storedBytes(key: [UInt8], end: [UInt8]?, revision: Int64, limit: Int, upTo most: Int) -> Int {
        guard let end else {
            return key.withUnsafeBytes { index.reader.state(of: $0, at: revision > 0 ? revision : .max) }?.storedCount
                ?? 0
        }
        var (bytes, count) = (0, 0)
        // The read that follows reports a refusal.
        try? withRange(key, end) { (range) throws(StoreError) in
            try reader.scanKeys(range, at: revision) {
                (bytes, count) = (bytes + $0.encodedCount, count + 1)
                return bytes <= most && count != limit
            }
        }
        return bytes
    }

    /// The revisions of `key` now. They come from the index, so nothing is read from the backend.
    package func revisions(of key: [UInt8]) -> KeyRevisions {
        guard let state = key.withUnsafeBytes({ index.reader.state(of: $0, at: .max) }) else { return KeyRevisions() }
        return KeyRevisions(createRevision: state.created, modRevision: state.main, version: state.version)
    }

    /// Whether `key` can be read now without waiting for the disk.
    package func isCached(_ key: UnsafeRawBufferPointer) -> Bool {
        index.reader.state(of: key, at: .max).map { backend.view().isCached($0.revisionKey) } ?? true
    }

    /// Whether `key` is attached to a lease now, which the index knows.
    package func isLeased(_ key: UnsafeRawBufferPointer) -> Bool {
        index.reader.state(of: key, at: .max)?.isLeased ?? false
    }

    /// The lease that `key` is attached to now, 0 for none or when the key does not exist.
    public func lease(of key: [UInt8]) throws(StoreError) -> Int64 {
        let state = key.withUnsafeBytes { index.reader.record(of: $0)?.pointee.current }
        guard let state else { return 0 }
        return try reader.lease(of: state)
    }

    /// The lease in the stored key-value of `key`, whose newest state is `state`; 0 for none. Only a key that has outlived its lease
    /// is read from the file.
    func storedLease(of key: UnsafeRawBufferPointer, _ state: KeyState) throws(StoreError) -> Int64 {
        guard state.isLeased, !state.isTombstone else { return 0 }
        if let lease = attachedLease?([UInt8](key)), lease != 0 { return lease }
        return try reader.lease(of: state)
    }

    /// The lease of a state that a write replaces.
    private func previousLease(of key: UnsafeRawBufferPointer, _ state: KeyState?) -> Int64 {
        guard let state, state.isLeased, !state.isTombstone else { return 0 }
        if state.main <= currentRevision, let attachedLease { return attachedLease([UInt8](key)) }
        do throws(StoreError) {
            return try reader.lease(of: state)
        } catch {
            damage = error
            return 0
        }
    }

    // MARK: Publication

    /// The store as it is now, or as it was before the open long transaction. Not to be called within any other
    /// transaction.
    public func view() -> StoreView {
        invariant(!isWriting || before != nil, "a view is taken between transactions, or within a long one")
        return StoreView(
            index: before ?? index.snapshot(), backend: backend.view(), currentRevision: currentRevision,
            compactedRevision: compactedRevision, isCompacting: compaction != nil)
    }

    /// The store with the changes of the open transaction so far, for that transaction's response alone.
    package func viewWithPendingChanges() -> StoreView {
        StoreView(
            index: index.snapshot(), backend: backend.view(), currentRevision: visibleRevision,
            compactedRevision: compactedRevision, isCompacting: compaction != nil)
    }

    /// Makes the current state the one that readers get. It is called once per applied batch, and after each finished
    /// commit, so that readers release the file's old pages.
    @discardableResult
    public func publish() -> StoreView {
        let view = view()
        publisher.publish(view)
        return view
    }
}
