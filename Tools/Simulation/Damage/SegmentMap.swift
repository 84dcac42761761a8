import EtcdRaftMessages
import EtcdWireFormat

/// Where the records are in a sound segment of the log.
struct SegmentMap {
    struct Record {
        var range: Range<Int>
        var parts: [FilePlace]
        /// The index of the entry that it holds, if it holds one.
        var index: UInt64?
        /// The commit index, if it holds a hard state.
        var commit: UInt64?
    }

    private(set) var records: [Record] = []

    init(_ bytes: [UInt8]) {
        var start = 0
        while let length = bytes.number(at: start, size: 7), length > 0 {
            let end = start + 8 + length
            // The type is a field of two bytes. The checksum's is a tag and a varint.
            let body = (bytes[(start + 11)...].firstIndex { $0 < 0x80 } ?? end) + 1
            let padded = end + Int(bytes[start + 7] & 7)
            let parts = [
                ("length", start..<start + 3), ("length of padding", start + 7..<start + 8),
                ("type", start + 8..<start + 10), ("checksum", start + 10..<body), ("body", body..<max(body, end)),
                ("padding", end..<padded),
            ]
            records.append(
                Record(
                    range: start..<padded, parts: parts.filter { !$1.isEmpty }.map { FilePlace(kind: $0, range: $1) },
                    index: bytes[start + 9] == 2 ? Self.read(bytes[body..<end]) { try Entry(decoding: $0).index } : nil,
                    commit: bytes[start + 9] == 3
                        ? Self.read(bytes[body..<end]) { try HardState(decoding: $0).commit } : nil))
            start = padded
        }
    }

    private static func read(_ field: ArraySlice<UInt8>, _ number: (UnsafeRawBufferPointer) throws -> UInt64) -> UInt64?
    {
        try? field.withUnsafeBytes { bytes -> UInt64? in
            var reader = WireReader(bytes)
            guard let tag = try reader.next() else { return nil }
            return try number(try reader.bytes(tag))
        }
    }
}
