import EtcdWireFormat

/// What a transaction did.
public struct Commit: Sendable {
    /// The store's revision after the transaction; the one before it when nothing was written.
    public var revision: Int64
    /// The changes in the order in which they were made; their sub revisions count from 0.
    public var changes: [Change]
    /// The bytes of the changes' key-values.
    public var byteCount: Int
    /// The bytes of the key-values that they replaced or deleted, which watchers may ask for.
    package var replacedByteCount: Int
}

/// One change of one key, with all that a watcher's event and the lease book-keeping need.
public struct Change: Sendable {
    /// Whether the key was deleted.
    public var isDelete: Bool
    /// The bytes of the key-value as an event carries it. For a put they are the stored ones; for a deletion they hold the
    /// key and the revision of the deletion.
    public var encodedKeyValue: [UInt8]
    /// When the change was made.
    public var revision: Revision
    /// The revision that created the key; 0 for a deletion.
    public var createRevision: Int64
    /// The number of changes since the creation, itself included; 0 for a deletion.
    public var version: Int64
    /// The lease that the key is attached to from now on, 0 for none.
    public var lease: Int64
    /// The lease that the key was attached to before, 0 for none.
    public var previousLease: Int64

    /// The key.
    public var key: [UInt8] { withKey { [UInt8]($0) } }

    /// Calls `body` with the key, which is not copied and valid during the call.
    public func withKey<Result>(_ body: (UnsafeRawBufferPointer) -> Result) -> Result {
        encodedKeyValue.withUnsafeBytes { body(Self.key(of: $0)) }
    }

    /// The key at the front of key-value bytes that this module encoded.
    static func key(of bytes: UnsafeRawBufferPointer) -> UnsafeRawBufferPointer {
        var reader = WireReader(bytes)
        guard let tag = try? reader.next(), tag.field == 1, let key = try? reader.bytes(tag) else {
            return UnsafeRawBufferPointer(start: nil, count: 0)
        }
        return key
    }
}

/// A key-value that a range visits; the pointers are valid during the visit.
public struct RawKeyValue {
    /// The key.
    public var key: UnsafeRawBufferPointer { keyBytes.bytes }
    // Read only on demand: each key is a likely cache miss.
    let keyBytes: KeyBytes
    /// The stored bytes of the key-value, as a response carries them.
    public let encoded: UnsafeRawBufferPointer
    /// The revision at which the key was last created.
    public let createRevision: Int64
    /// The revision of the newest change at the range's revision.
    public let modRevision: Int64
    /// The number of that change within its transaction.
    public let subRevision: Int64
    /// The number of changes since the creation, itself included.
    public let version: Int64
    /// Whether the stored bytes name a lease.
    public let hasLease: Bool
}

/// A key that a range visits without its value; the pointer is valid during the visit.
public struct RawKey {
    /// The key.
    public var key: UnsafeRawBufferPointer { keyBytes.bytes }
    let keyBytes: KeyBytes
    /// The length of the stored bytes of the key-value.
    public let encodedCount: Int
    /// The revision at which the key was last created.
    public let createRevision: Int64
    /// The revision of the newest change at the range's revision.
    public let modRevision: Int64
    /// The number of that change within its transaction.
    public let subRevision: Int64
    /// The number of changes since the creation, itself included.
    public let version: Int64
    /// Whether the stored bytes name a lease.
    public let hasLease: Bool
}

/// A change that a history read visits; the pointers are valid during the visit.
public struct RawChange {
    /// Whether the key was deleted.
    public let isDelete: Bool
    /// When the change was made.
    public let revision: Revision
    /// The key.
    public let key: UnsafeRawBufferPointer
    /// The bytes of the key-value as an event carries it, see ``Change/encodedKeyValue``.
    public let encoded: UnsafeRawBufferPointer
}

/// The revisions and the version of a key; all 0 if it does not exist.
package struct KeyRevisions {
    package var createRevision: Int64 = 0
    package var modRevision: Int64 = 0
    package var version: Int64 = 0
}
