import EtcdWireFormat

/// One immutable view of the store, from which lagging watchers are caught up.
package protocol WatchHistory: Sendable {
    /// The last revision in the view.
    var currentRevision: Int64 { get }
    /// The revision below which history is gone; 0 or less when nothing was compacted. The changes of this revision
    /// itself, deletes included, are still there.
    var compactedRevision: Int64 { get }
    /// The bytes of the store's file.
    var fileSize: Int { get }

    /// Visits the changes of the revisions `from` through `through` in order, stopping after the revision with which
    /// more than `byteLimit` bytes were visited.
    ///
    /// - Parameter visit: Gets whether the change is a delete, its revision, and the stored `mvccpb.KeyValue`, which is
    ///   valid during the call. A tombstone's may lack the mod revision.
    /// - Returns: The first revision that was not visited, above `from`.
    func changes(
        from: Int64, through: Int64, byteLimit: Int,
        visit: (_ isDelete: Bool, _ revision: Int64, _ keyValue: UnsafeRawBufferPointer) throws -> Void
    ) throws -> Int64

    /// Visits the changes of one revision in order, from the one numbered `sub` on, until `visit` returns false. The first
    /// has the number 0.
    func changes(
        of revision: Int64, from sub: Int64,
        visit: (_ isDelete: Bool, _ keyValue: UnsafeRawBufferPointer) throws -> Bool
    ) throws

    /// The encoded `mvccpb.KeyValue` of `key` as it was just before `revision`; nil when the key did not exist then or
    /// that revision is compacted away.
    func previous(of key: [UInt8], before revision: Int64) -> [UInt8]?

    /// Whether the changes from `revision` on can probably be read without waiting for the disk.
    func isCached(from revision: Int64) -> Bool
    /// The length of the pair that `change` has replaced, if reading it would wait for the disk.
    func coldCount(before change: WatchChange) -> Int?
    /// Has the disk read the pairs that `changes` have replaced, together.
    func fetchPrevious(of changes: ArraySlice<WatchChange>)
}

extension WatchHistory {
    package var fileSize: Int { 0 }
    package func isCached(from revision: Int64) -> Bool { true }
    package func coldCount(before change: WatchChange) -> Int? { nil }
    package func fetchPrevious(of changes: ArraySlice<WatchChange>) {}

    /// Reads the whole revision and skips the changes that are not wanted.
    package func changes(
        of revision: Int64, from sub: Int64,
        visit: (_ isDelete: Bool, _ keyValue: UnsafeRawBufferPointer) throws -> Bool
    ) throws {
        var next: Int64 = 0
        var goesOn = true
        _ = try changes(from: revision, through: revision, byteLimit: 1) { isDelete, _, keyValue in
            if goesOn, next >= sub { goesOn = try visit(isDelete, keyValue) }
            next += 1
        }
    }
}

/// What is wrong with the history that a store returned.
package enum WatchHistoryError: Error, Equatable, Sendable, CustomStringConvertible {
    /// The KeyValue stored at `revision` cannot be decoded.
    case malformed(revision: Int64, WireError)
    /// The KeyValue stored at `revision` has no key.
    case missingKey(revision: Int64)
    /// Reading `from` this revision returned `next` as the revision to continue with, which is not ahead.
    case noProgress(from: Int64, next: Int64)
    /// A change has a revision outside the requested range, or out of order.
    case disorder(revision: Int64)

    package var description: String {
        switch self {
        case .malformed(let revision, let error): "history at revision \(revision): \(error)"
        case .missingKey(let revision): "history at revision \(revision): the stored value has no key"
        case .noProgress(let from, let next): "history from revision \(from) continues at \(next), which is not ahead"
        case .disorder(let revision): "history gave revision \(revision) out of order"
        }
    }
}

extension WatchChange {
    /// The change that a stored `mvccpb.KeyValue` describes.
    init(
        isDelete: Bool, revision: Int64, sub: Int64, stored: UnsafeRawBufferPointer
    ) throws(WatchHistoryError) {
        let fields: (key: [UInt8], createRevision: Int64)
        do {
            fields = try Self.fields(of: stored)
        } catch {
            throw .malformed(revision: revision, error)
        }
        guard !fields.key.isEmpty else { throw .missingKey(revision: revision) }
        var encoded: [UInt8]
        if isDelete {
            var writer = WireWriter(capacity: fields.key.count + 24)
            writer.bytes(1, fields.key)
            writer.int64(3, revision)
            encoded = writer.bytes
        } else {
            encoded = [UInt8](stored)
        }
        self.init(
            isDelete: isDelete, isCreate: !isDelete && fields.createRevision == revision, key: fields.key,
            encodedKeyValue: encoded, revision: revision, sub: sub)
    }

    /// The fields of a KeyValue that matching needs: the key (1) and the create revision (2).
    static func fields(of stored: UnsafeRawBufferPointer) throws(WireError) -> (key: [UInt8], createRevision: Int64) {
        var reader = WireReader(stored)
        var key: [UInt8] = []
        var createRevision: Int64 = 0
        while let tag = try reader.next() {
            switch tag.field {
            case 1: key = try reader.byteArray(tag)
            case 2: createRevision = try reader.int64(tag)
            default: try reader.skip(tag)
            }
        }
        return (key, createRevision)
    }
}
