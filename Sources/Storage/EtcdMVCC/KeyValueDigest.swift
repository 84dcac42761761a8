import EtcdBackend
import EtcdChecksum

/// The revisions, lengths and checksums of a store's key-values, in any order. The index is sorted by key and the file by revision, so
/// comparing their digests is far quicker than looking up each entry of one in the other.
struct KeyValueDigest: Equatable {
    private var sum: UInt64 = 0

    init(of index: IndexReader) {
        index.forEach { _, record in
            record.pointee.forEachState { state in
                if !state.isTombstone { add(state.revisionKey, count: state.storedCount, checksum: state.checksum) }
            }
        }
    }

    /// It includes what a compaction has yet to remove.
    init(of backend: BackendView) throws(StoreError) {
        do throws(BackendError) {
            try backend.forEach(fromMain: 0) { key, value in
                if !key.isTombstone { add(key, count: value.count, checksum: CRC32C.update(0, value)) }
                return true
            }
        } catch {
            throw .backend(error)
        }
    }

    private mutating func add(_ key: RevisionKey, count: Int, checksum: UInt32) {
        let revision = Self.mixed(Self.mixed(UInt64(bitPattern: key.main)) &+ UInt64(bitPattern: key.sub))
        sum &+= Self.mixed(revision &+ (UInt64(count) << 32 | UInt64(checksum)))
    }

    /// SplitMix64's step, after which two differences cancel out only by chance.
    private static func mixed(_ value: UInt64) -> UInt64 {
        var bits = value &+ 0x9E37_79B9_7F4A_7C15
        bits = (bits ^ bits >> 30) &* 0xBF58_476D_1CE4_E5B9
        bits = (bits ^ bits >> 27) &* 0x94D0_49BB_1331_11EB
        return bits ^ bits >> 31
    }
}
