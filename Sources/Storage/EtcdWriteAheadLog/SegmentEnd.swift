import EtcdChecksum
import EtcdRaftMessages
import Glibc

/// The last segment from the end of its valid records on, which distinguishes a torn tail from corruption.
///
/// A crash leaves each sector as it was after some write, in any order. So what is missing reads as zeros up to the end of its
/// sector, and a length field is either right or zero.
struct SegmentEnd {
    /// The smallest unit that a disk writes as a whole.
    private static let sectorSize = 512
    /// This many consecutive zeros mark the end of the log: more than the usual request limit, yet little to read at
    /// startup.
    private static let maximumHole = 4 << 20
    private static let zeros = [UInt8](repeating: 0, count: 4096)

    let segment: SegmentWindow
    /// Where the first frame that is not good begins.
    let offset: Int

    /// Whether the segment has only zeros from `position` to the end of that sector.
    func isUnwritten(from position: Int) throws(WALError) -> Bool {
        try isZero(at: position, count: Self.sectorSize - position % Self.sectorSize)
    }

    /// Whether a sector is missing among the `count` bytes behind the length field.
    func hasUnwrittenSector(within count: Int) throws(WALError) -> Bool {
        let start = offset + Frame.headerSize
        var position = start
        while position < start + count {
            if try isUnwritten(from: position) { return true }
            position += Self.sectorSize - position % Self.sectorSize
        }
        return false
    }

    /// Whether a whole record that continues the checksum `crc` is there, whatever its length field says.
    func hasWholeRecord(after crc: UInt32) throws(WALError) -> Bool {
        // A segment begins with a checksum record, which has no data and lies in one sector: it is all there or not at all.
        if offset == 0, segment.size >= Frame.headerSize + RecordHead.longest {
            return try !isUnwritten(from: Frame.headerSize)
        }
        guard let head = try head(at: offset) else { return false }
        return try checkedData(of: head, at: offset, after: crc) != nil
    }

    /// Whether a hard state further on commits an entry above `index`, and another record was begun behind it.
    func commitsFurtherOn(above index: UInt64) throws(WALError) -> Bool {
        var (position, lastFound) = (offset, offset)
        var previous: UInt32?
        var commits = false
        // Right behind a hole, the checksum that a hard state continues is lost. The next record vouches for it then.
        var needsNextRecord = false
        while position + Frame.headerSize <= segment.size, position - lastFound < Self.maximumHole {
            guard let head = try head(at: position), try field(at: position) == Frame.header(head.length) else {
                (previous, commits) = (nil, false)
                let isHole = try isZero(at: position, count: Self.zeros.count)
                position += isHole ? Self.zeros.count : Frame.alignment
                // The rest of a record may be of any length.
                if !isHole { lastFound = position }
                continue
            }
            if commits, !needsNextRecord { return true }
            if commits, let previous, try checkedData(of: head, at: position, after: previous) != nil { return true }
            commits = false
            if head.type == .state {
                needsNextRecord = previous == nil
                let state = try data(of: head, at: position)
                let isSound = previous.map { CRC32C.update($0, state) == head.crc } ?? true
                commits = isSound && ((try? HardState(decoding: state))?.commit ?? 0) > index
            }
            previous = head.crc
            position += Frame.headerSize + head.length + Frame.padding(head.length)
            lastFound = position
        }
        return false
    }

    private func bytes(at position: Int, count: Int) throws(WALError) -> UnsafeRawBufferPointer {
        let start = min(position, segment.size)
        return try segment.bytes(at: start, count: min(count, segment.size - start))
    }

    private func isZero(at position: Int, count: Int) throws(WALError) -> Bool {
        let bytes = try bytes(at: position, count: count)
        return bytes.baseAddress.map { memcmp($0, Self.zeros, bytes.count) == 0 } ?? true
    }

    private func field(at position: Int) throws(WALError) -> UInt64? {
        let bytes = try bytes(at: position, count: Frame.headerSize)
        return bytes.count == Frame.headerSize ? UInt64(littleEndian: bytes.loadUnaligned(as: UInt64.self)) : nil
    }

    private func head(at position: Int) throws(WALError) -> RecordHead? {
        RecordHead(try bytes(at: position + Frame.headerSize, count: RecordHead.longest))
    }

    private func data(of head: RecordHead, at position: Int) throws(WALError) -> UnsafeRawBufferPointer {
        try bytes(at: position + Frame.headerSize + head.data.lowerBound, count: head.data.count)
    }

    /// The data of the record in the frame at `position`, if they continue the checksum `crc`.
    private func checkedData(
        of head: RecordHead, at position: Int, after crc: UInt32
    ) throws(WALError) -> UnsafeRawBufferPointer? {
        let data = try self.data(of: head, at: position)
        return data.count == head.data.count && CRC32C.update(crc, data) == head.crc ? data : nil
    }
}

/// The header fields of a record with data, as every writer lays them out.
private struct RecordHead {
    /// Three tags, the type, and two numbers of 32 bits.
    static let longest = 3 + 1 + 2 * 5

    let type: RecordType
    let crc: UInt32
    /// Where the data are in the record, which ends with them.
    let data: Range<Int>
    var length: Int { data.upperBound }

    init?(_ bytes: UnsafeRawBufferPointer) {
        var position = 0
        func number(after tag: UInt8) -> UInt32? {
            guard position < bytes.count, bytes[position] == tag else { return nil }
            var value: UInt64 = 0
            for shift in stride(from: 0, to: 35, by: 7) {
                position += 1
                guard position < bytes.count else { return nil }
                value |= UInt64(bytes[position] & 0x7f) << shift
                guard bytes[position] < 0x80 else { continue }
                position += 1
                return UInt32(exactly: value)
            }
            return nil
        }
        guard let kind = number(after: 1 << 3), let type = RecordType(rawValue: Int64(kind)),
            let crc = number(after: 2 << 3), let size = number(after: 3 << 3 | 2), size > 0
        else { return nil }
        self.type = type
        self.crc = crc
        data = position..<position + Int(size)
    }
}
