import EtcdAPI
import EtcdLease
import EtcdWireFormat

/// What a client learns about a lease: its times, and its keys in no particular order, as in etcd.
///
/// The keys are encoded when they are collected. Responses to clients and to members both have them in field 5. A lease
/// may have a million keys, and each further pass over them would be a million cache misses.
package struct LeaseReport: Sendable {
    private static let keyField = 5

    package var grantedTTL: Int64 = 0
    package var remainingTTL: Int64 = 0
    /// Fields of a response, one for each key.
    package private(set) var encodedKeys = WireWriter()
    private(set) var keyCount = 0

    /// A report without times and keys.
    package init() {}

    init(_ times: LeaseTimeToLive, keys: LeasedKeys?) {
        grantedTTL = times.grantedTTL
        remainingTTL = times.remainingTTL
        keys?.forEachUnordered { append(key: $0) }
    }

    package mutating func append(key: UnsafeRawBufferPointer) {
        encodedKeys.alwaysBytes(Self.keyField, key)
        keyCount += 1
    }

    /// Calls `body` with each key until it throws.
    package func forEachKey(_ body: ([UInt8]) throws(EtcdError) -> Void) throws(EtcdError) {
        try encodedKeys.bytes.span.withUnsafeBytes { (bytes) throws(EtcdError) in
            var reader = WireReader(bytes)
            // This type wrote the bytes itself, so they can always be read.
            while let tag = try? reader.next(), let key = try? reader.byteArray(tag) { try body(key) }
        }
    }
}
