import EtcdBackend
import EtcdWireFormat

/// A key range as requests name it.
struct KeyRange {
    let start: UnsafeRawBufferPointer
    /// Nil for the single key `start`.
    let end: UnsafeRawBufferPointer?

    /// Whether the range has all keys from `start` on, which requests write as the end `\0`.
    private var isUnbounded: Bool {
        guard let end else { return false }
        return end.count == 1 && end[0] == 0
    }

    /// The end as the index expects it: nil for none. Not to be used for a single key.
    var bound: UnsafeRawBufferPointer? { isUnbounded ? nil : end }

    /// Whether the range holds nothing because its end is not above its start.
    var isEmpty: Bool {
        guard let bound else { return false }
        return KeyOrder.compare(start, bound) >= 0
    }
}

/// Answers ranges from one version of the index and the backend.
struct RangeReader {
    let index: IndexReader
    let backend: BackendView
    /// The newest revision that the version shows.
    let currentRevision: Int64
    let compactedRevision: Int64

    /// The revision to read at: `requested`, or the current one for 0 and below.
    func revision(for requested: Int64) throws(StoreError) -> Int64 {
        if requested > currentRevision { throw .futureRevision(currentRevision) }
        if requested <= 0 { return currentRevision }
        if requested < compactedRevision { throw .compacted(compactedRevision) }
        return requested
    }

    /// Visits up to `limit` (0: all) key-values of the range in key order and returns how many the whole range has.
    func range(
        _ range: KeyRange, at requested: Int64, limit: Int, countOnly: Bool, visit: (RawKeyValue) -> Void
    ) throws(StoreError) -> Int {
        let revision = try revision(for: requested)
        if range.end == nil {
            guard let (key, state) = index.entry(of: range.start, at: revision) else { return 0 }
            var place = RevisionPlace()
            if countOnly { return 1 }
            // A leaf of several pages would take a page fault for each.
            if backend.isCold, !backend.isCached(state.revisionKey) {
                backend.fetch([(state.revisionKey, state.storedCount)])
            }
            _ = try self.visit(key, state, near: &place) {
                visit($0)
                return true
            }
            return 1
        }
        if range.isEmpty { return 0 }
        if countOnly { return index.count(from: range.start, to: range.bound, at: revision) }
        let count = try walk(range, at: revision, limit: limit > 0 ? limit : .max) {
            visit($0)
            return true
        }
        if limit > 0 && count > limit { return index.count(from: range.start, to: range.bound, at: revision) }
        return count
    }

    /// The same with key-values from the index, which lack their values. It does not know leases, so leased ones are read whole.
    func keys(_ range: KeyRange, at requested: Int64, limit: Int, visit: (RawKeyValue) -> Void) throws(StoreError)
        -> Int
    {
        let revision = try revision(for: requested)
        if range.isEmpty { return 0 }
        var (left, place) = (limit > 0 ? limit : .max, RevisionPlace())
        var failure: StoreError?
        index.forEach(from: range.start, to: range.bound) { key, record in
            guard let state = record.pointee.state(at: revision), !state.isTombstone else { return true }
            if state.isLeased {
                do throws(StoreError) {
                    try withStored(state, near: &place) { visit(RawKeyValue(key, state, encoded: $0)) }
                } catch { failure = error }
            } else {
                var pair = WireWriter(capacity: key.bytes.count + 40)
                pair.alwaysBytes(1, key.bytes)
                pair.varint(2, UInt64(truncatingIfNeeded: state.created))
                pair.varint(3, UInt64(truncatingIfNeeded: state.main))
                pair.varint(4, UInt64(truncatingIfNeeded: state.version))
                pair.bytes.withUnsafeBytes { visit(RawKeyValue(key, state, encoded: $0)) }
            }
            left -= 1
            return left > 0 && failure == nil
        }
        if let failure { throw failure }
        return index.count(from: range.start, to: range.bound, at: revision)
    }

    /// Visits up to `limit` key-values of the range in key order until `visit` returns false.
    func scan(_ range: KeyRange, at requested: Int64, limit: Int = .max, visit: (RawKeyValue) -> Bool)
        throws(StoreError)
    {
        let revision = try revision(for: requested)
        if range.isEmpty { return }
        _ = try walk(range, at: revision, limit: limit, visit)
    }

    /// Visits up to `limit` key-values until `visit` returns false. Returns how many keys it has met, which is one above the
    /// limit when there are more.
    @inline(__always)
    private func walk(
        _ range: KeyRange, at revision: Int64, limit: Int, _ visit: (RawKeyValue) -> Bool
    ) throws(StoreError) -> Int {
        var count = 0
        var failure: StoreError?
        withUnsafeTemporaryAllocation(of: ListLookups.Lookup.self, capacity: ListLookups.groupSize) { room in
            var lookups = ListLookups(self, room: room)
            index.forEach(from: range.start, to: range.bound) { key, record in
                guard let state = record.pointee.state(at: revision), !state.isTombstone else { return true }
                count += 1
                guard count <= limit else { return false }
                do throws(StoreError) { return try lookups.add(key, state, visit) } catch { failure = error }
                return false
            }
            do throws(StoreError) { _ = try lookups.finishGroup(visit) } catch { failure = error }
        }
        if let failure { throw failure }
        return count
    }

    /// Visits the keys of the range in order until `visit` returns false, without reading what is stored for them.
    func scanKeys(_ range: KeyRange, at requested: Int64, visit: (RawKey) -> Bool) throws(StoreError) {
        let revision = try revision(for: requested)
        if range.isEmpty { return }
        var failure: StoreError?
        index.forEach(from: range.start, to: range.bound) { key, record in
            guard let state = record.pointee.state(at: revision), !state.isTombstone else { return true }
            var count = state.storedCount
            if count == 0 {
                do throws(StoreError) {
                    try withStored(state) { count = $0.count }
                } catch {
                    failure = error
                    return false
                }
            }
            return visit(
                RawKey(
                    keyBytes: key, encodedCount: count, createRevision: state.created, modRevision: state.main,
                    subRevision: Int64(state.sub), version: state.version, hasLease: state.isLeased))
        }
        if let failure { throw failure }
    }

    /// Returns what `visit` returns for the key-value of `state`.
    @inline(__always)
    func visit(
        _ key: KeyBytes, _ state: KeyState, near place: inout RevisionPlace,
        _ visit: (RawKeyValue) -> Bool
    ) throws(StoreError) -> Bool {
        var goesOn = true
        try withStored(state, near: &place) { bytes in
            goesOn = visit(RawKeyValue(key, state, encoded: bytes))
        }
        return goesOn
    }

    /// Calls `body` with the stored bytes of a state that is not a tombstone.
    private func withStored(_ state: KeyState, _ body: (UnsafeRawBufferPointer) -> Void) throws(StoreError) {
        var place = RevisionPlace()
        try withStored(state, near: &place, body)
    }

    @inline(__always)
    private func withStored(
        _ state: KeyState, near place: inout RevisionPlace, _ body: (UnsafeRawBufferPointer) -> Void
    ) throws(StoreError) {
        var found = false
        let count = state.storedCount
        do throws(BackendError) {
            // Without a closure for another module, this is inlined into the loop of a list.
            if state.main < backend.firstUncommitted,
                let bytes = try backend.valueInFile(
                    main: state.main, sub: Int64(state.sub), checksum: state.checksum, near: &place),
                bytes.count == count || count == 0
            {
                return body(bytes)
            }
            _ = try backend.withValue(main: state.main, sub: Int64(state.sub), checksum: state.checksum, near: &place) {
                bytes in
                // With another length it is not what was stored.
                guard bytes.count == count || count == 0 else { return }
                found = true
                body(bytes)
            }
        } catch {
            throw .backend(error)
        }
        guard found else {
            throw backend.noting(
                .corrupt(revision: state.revision, what: "the index knows it and the file does not hold it"))
        }
    }

    /// Looks up every key-value that the index knows, unless a scan finds exactly those.
    func checkStored() throws(StoreError) {
        guard try KeyValueDigest(of: backend) != KeyValueDigest(of: index) else { return }
        var failure: StoreError?
        var place = RevisionPlace()
        index.forEach { _, record in
            record.pointee.forEachState { state in
                guard failure == nil, !state.isTombstone else { return }
                do throws(StoreError) { try withStored(state, near: &place) { _ in } } catch { failure = error }
            }
        }
        if let failure { throw failure }
    }

    /// The lease in the stored bytes of a state, 0 for none.
    func lease(of state: KeyState) throws(StoreError) -> Int64 {
        guard state.isLeased, !state.isTombstone else { return 0 }
        var lease: Int64?
        try withStored(state) { lease = try? StoredKeyValue.fields($0).lease }
        guard let lease else {
            throw backend.noting(.corrupt(revision: state.revision, what: "the key-value cannot be decoded"))
        }
        return lease
    }
}

extension RawKeyValue {
    @inline(__always)
    fileprivate init(_ key: KeyBytes, _ state: KeyState, encoded: UnsafeRawBufferPointer) {
        self.init(
            keyBytes: key, encoded: encoded, createRevision: state.created, modRevision: state.main,
            subRevision: Int64(state.sub), version: state.version, hasLease: state.isLeased)
    }
}

extension BackendView {
    /// Notes `error` if it is damage, and returns it.
    @inline(never)
    func noting(_ error: StoreError) -> StoreError {
        if error.isDamage { damage.note(error) }
        return error
    }
}
