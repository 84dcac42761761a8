import EtcdBolt

/// The position at which a view found a change. A change with a nearby revision is found faster from there.
public struct RevisionPlace {
    fileprivate var leaf = LeafPlace()

    /// The position before the first search.
    public init() {}
}

/// The `key` bucket as it was at one moment: the file, the generation being committed and the writes after it.
///
/// Immutable and readable from any thread. It pins pages of the file, so it should live no longer than a request.
public struct BackendView: Sendable {
    let file: FileView
    let frozen: RevisionLogView
    let active: RevisionLogView

    /// The damage that was found in the file.
    package var damage: DamageRecord { file.damage }
    package var fileSize: Int { file.transaction.fileSize }

    /// Calls `body` with the stored bytes of the change at the revision, valid during the call, and returns whether there
    /// is one. Deletions are not found.
    public func withValue(
        main: Int64, sub: Int64, _ body: (UnsafeRawBufferPointer) -> Void
    ) throws(BackendError) -> Bool {
        var place = RevisionPlace()
        return try withValue(main: main, sub: sub, near: &place, body)
    }

    /// The same for a series of changes: `place` is where the previous one was found.
    @inline(__always)
    public func withValue(
        main: Int64, sub: Int64, near place: inout RevisionPlace, _ body: (UnsafeRawBufferPointer) -> Void
    ) throws(BackendError) -> Bool {
        try withValue(main: main, sub: sub, checksum: nil, near: &place, body)
    }

    /// The same for a change whose CRC-32C is known.
    @inline(__always)
    package func withValue(
        main: Int64, sub: Int64, checksum: UInt32?, near place: inout RevisionPlace,
        _ body: (UnsafeRawBufferPointer) -> Void
    ) throws(BackendError) -> Bool {
        if let entry = active.find(main: main, sub: sub) ?? frozen.find(main: main, sub: sub) {
            entry.pointee.value.withUnsafeBytes { body($0) }
            return true
        }
        guard let found = try valueInFile(main: main, sub: sub, checksum: checksum, near: &place) else { return false }
        body(found)
        return true
    }

    /// The changes before this main revision are all in the file.
    package var firstUncommitted: Int64 { min(active.first, frozen.first) }

    /// The stored bytes of a committed change, valid as long as this view.
    package func valueInFile(
        main: Int64, sub: Int64, checksum: UInt32?, near place: inout RevisionPlace
    ) throws(BackendError) -> UnsafeRawBufferPointer? {
        do throws(BoltError) {
            return try RevisionKey(main: main, sub: sub).withBytes { (key) throws(BoltError) in
                try file.keyBucket.get(key, checksum: checksum, near: &place.leaf)
            }
        } catch {
            throw damage.noting(.bolt(error))
        }
    }

    /// Brings `place` a step closer to the change, without waiting for memory. Two steps reach it.
    package func approach(main: Int64, sub: Int64, from place: inout RevisionPlace) {
        RevisionKey(main: main, sub: sub).withBytes { file.keyBucket.approach($0, from: &place.leaf) }
    }

    /// Calls `body` with every change from the revision on, in ascending order, until it returns false. The bytes are
    /// valid during the call.
    public func forEach(
        fromMain main: Int64, sub: Int64 = 0, _ body: (RevisionKey, UnsafeRawBufferPointer) -> Bool
    ) throws(BackendError) {
        guard try forEachInFile(from: RevisionKey(main: main, sub: sub), body) else { return }
        for log in [frozen, active] {
            var index = log.lowerBound(main: main, sub: sub)
            while index < log.count {
                let entry = log[index]
                guard entry.pointee.value.withUnsafeBytes({ body(entry.pointee.key, $0) }) else { return }
                index += 1
            }
        }
    }

    private func forEachInFile(
        from start: RevisionKey, _ body: (RevisionKey, UnsafeRawBufferPointer) -> Bool
    ) throws(BackendError) -> Bool {
        // Hashes and starts read everything. Watchers mostly read what is cached.
        var cursor = start.main == 0 || isCold ? file.keyBucket.scanningCursor() : file.keyBucket.cursor()
        do throws(BoltError) {
            // A search for the first revision would pass over a damaged key that sorts before it.
            let isAll = start.main == 0 && start.sub == 0
            var item =
                isAll ? try cursor.first() : try start.withBytes { (key) throws(BoltError) in try cursor.seek(key) }
            while let (key, value) = item {
                guard let revision = RevisionKey(key), let value else {
                    throw BoltError.incompatibleValue(key: [UInt8](key))
                }
                guard body(revision, value) else { return false }
                item = try cursor.next()
            }
        } catch {
            throw damage.noting(.bolt(error))
        }
        return true
    }
}
