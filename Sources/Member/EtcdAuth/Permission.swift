import EtcdWireFormat

/// What a role may do with a range of keys (`authpb.Permission`).
package struct Permission: Hashable, Sendable {
    /// Reading, writing, or both. etcd stores any other number, too, but it allows nothing.
    package struct Kind: RawRepresentable, Hashable, Sendable {
        package var rawValue: Int32

        /// The kind of this number.
        package init(rawValue: Int32) { self.rawValue = rawValue }

        package static let read = Kind(rawValue: 0)
        package static let write = Kind(rawValue: 1)
        package static let readWrite = Kind(rawValue: 2)

        /// Whether it allows reading.
        package var reads: Bool { self == .read || self == .readWrite }
        /// Whether it allows writing.
        package var writes: Bool { self == .write || self == .readWrite }
        /// The name in etcd's definitions; empty for a number that has none.
        package var name: String {
            switch self {
            case .read: "READ"
            case .write: "WRITE"
            case .readWrite: "READWRITE"
            default: ""
            }
        }
    }

    package var kind: Kind
    package var key: [UInt8]
    /// The end of the range: empty for the one key, a zero byte for all keys from ``key`` on.
    package var rangeEnd: [UInt8]

    /// The end of a range that has none.
    package static let openEnd: [UInt8] = [0]

    /// A permission for `key`, or for the range up to `rangeEnd`.
    package init(_ kind: Kind, key: [UInt8], rangeEnd: [UInt8] = []) {
        self.kind = kind
        self.key = key
        self.rangeEnd = rangeEnd
    }

    /// Whether the range has any key at all, and is written as etcd requires.
    package var isValid: Bool {
        if key.isEmpty { return false }
        return rangeEnd.isEmpty || rangeEnd == Self.openEnd || key.lexicographicallyPrecedes(rangeEnd)
    }

    init(decoding bytes: UnsafeRawBufferPointer) throws(WireError) {
        self.init(.read, key: [])
        var reader = WireReader(bytes)
        while let tag = try reader.next() {
            switch tag.field {
            case 1: kind = Kind(rawValue: Int32(truncatingIfNeeded: try reader.varint(tag)))
            case 2: key = try reader.byteArray(tag)
            case 3: rangeEnd = try reader.byteArray(tag)
            default: try reader.skip(tag)
            }
        }
    }

    var encoded: [UInt8] {
        var writer = WireWriter()
        writer.int64(1, Int64(kind.rawValue))
        writer.bytes(2, key)
        writer.bytes(3, rangeEnd)
        return writer.bytes
    }
}
