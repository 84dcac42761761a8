import EtcdChecksum
import EtcdDataDirectory
import EtcdDisk
import EtcdWireFormat

/// The file `member/autopilot`: an ``AutopilotRecord``. Losing it only delays compactions.
///
/// It is a protobuf message of repeated numbers, and then its CRC-32C in four bytes, little-endian. Field 1 has the anchor's term,
/// fingerprint and index, field 2 pairs of a revision and its age, and field 3 pairs of a member and its retention.
package struct AutopilotFile {
    private let file: SmallFile

    /// The file that belongs to the database in the folder `snapshots`.
    package init(beside snapshots: String, on disk: any Disk) {
        file = SmallFile("autopilot", in: parentDirectory(of: snapshots), on: disk)
    }

    /// Nil if there is no file, or it is not intact.
    package func read() -> AutopilotRecord? {
        guard let bytes = file.read(), case let body = Array(bytes.dropLast(4)), body + Self.checksum(body) == bytes,
            let fields = try? body.withUnsafeBytes(Self.fields)
        else { return nil }
        var record = AutopilotRecord()
        if let anchor = fields[1], anchor.count == 3 {
            record.anchor = .init(term: anchor[0], fingerprint: UInt32(truncatingIfNeeded: anchor[1]), index: anchor[2])
        }
        record.ages = Self.pairs(fields[2] ?? []).map { .init(revision: Int64(bitPattern: $0), milliseconds: $1) }
        record.retentions = Self.pairs(fields[3] ?? []).map { .init(member: $0, milliseconds: $1) }
        return record
    }

    package func write(_ record: AutopilotRecord) throws(DiskError) {
        var writer = WireWriter()
        if let anchor = record.anchor {
            for number in [anchor.term, UInt64(anchor.fingerprint), anchor.index] { writer.alwaysVarint(1, number) }
        }
        for age in record.ages {
            writer.alwaysVarint(2, UInt64(bitPattern: age.revision))
            writer.alwaysVarint(2, UInt64(bitPattern: age.milliseconds))
        }
        for retention in record.retentions {
            writer.alwaysVarint(3, retention.member)
            writer.alwaysVarint(3, UInt64(bitPattern: retention.milliseconds))
        }
        try file.write(writer.bytes + Self.checksum(writer.bytes))
    }

    private static func checksum(_ body: [UInt8]) -> [UInt8] {
        withUnsafeBytes(of: CRC32C.update(0, body).littleEndian, Array.init)
    }

    private static func fields(_ body: UnsafeRawBufferPointer) throws -> [Int: [UInt64]] {
        var fields: [Int: [UInt64]] = [:]
        var reader = WireReader(body)
        while let tag = try reader.next() {
            switch tag.field {
            case 1...3: try reader.appendVarints(tag, to: &fields[Int(tag.field), default: []])
            default: try reader.skip(tag)
            }
        }
        return fields
    }

    private static func pairs(_ numbers: [UInt64]) -> [(UInt64, Int64)] {
        stride(from: 1, to: numbers.count, by: 2).map { (numbers[$0 - 1], Int64(bitPattern: numbers[$0])) }
    }
}
