import EtcdDataDirectory
import EtcdGoText
import EtcdLineage
import EtcdWireFormat

/// A point in a cluster's history: the state after one entry of its log.
package struct Moment: Equatable, Sendable, CustomStringConvertible {
    package var index: UInt64 = 0
    package var revision: Int64 = 0
    /// Nanoseconds since 1970. The entry was committed no later, by the clock of the member that wrote this.
    package var time: Int64 = 0

    package init(index: UInt64 = 0, revision: Int64 = 0, time: Int64 = 0) {
        (self.index, self.revision, self.time) = (index, revision, time)
    }

    package var description: String {
        "\(revision > 0 ? "revision \(revision)" : "an unrecorded revision") (index \(index), \(GoTime.text(time)))"
    }
}

/// The first frame of every file but a base's snapshot. docs/reference/backup-format.md describes the fields.
package struct BackupHeader: Equatable, Sendable {
    /// The file's own name without its suffix, so that one which was renamed or swapped is noticed.
    package var name = ""
    /// Random, and the same in all files of a line.
    package var lineID: UInt64 = 0
    package var clusterID: UInt64 = 0
    /// Random for each process that writes.
    package var writer: UInt64 = 0
    /// The index of the first entry; above `end.index` in a file without entries.
    package var first: UInt64 = 0
    package var end = Moment()
    /// The running checksum of the line's entries before and after this file. It does not depend on where files are cut.
    package var checksumBefore: UInt32 = 0
    package var checksum: UInt32 = 0
    package var anchor = Anchor()
    /// Of a line: how the names of its files end.
    package var suffix = ""
    /// Of a base: the length and the SHA-256 of the database.
    package var databaseSize = 0
    package var databaseHash: [UInt8] = []
    /// Of a base: the member's settings on which applying an entry depends.
    package var minimumLeaseTTL: Int64 = 0
    package var persistsCheckpoints = false
    /// Of a base: its member was just repaired, and the results that it recorded before may be wrong.
    package var followsRepair = false
    /// Of a line: the cluster that this one was restored from; 0 if that is not known.
    package var restoredFrom: UInt64 = 0
    /// Of a line: the line that it continues or was restored from, and the last entry that it has from there.
    package var parent: Fork?
    /// The history that leads to `end`. Nil in the files of the first release.
    package var history: Lineage?
    /// The line's ``Odometer`` when the file was written.
    package var elapsed: Int64 = 0
    /// From the earliest to the latest time at which one of the entries may have been committed.
    package var times: ClosedRange<Int64>?
    /// Of a base: the length of its snapshot in the store; 0 if that is not known.
    package var storedSize = 0
    /// Of a base: the one before it when it was published, with the index 0 if there was none.
    package var previousBase: BackupFile.Base?
    /// Of a base: a later one was there when it was published.
    package var isLate = false
    /// Of a base: the moments that were kept when it was published, and those that were missed. What removes old objects takes all
    /// of a kept moment at once.
    package var keptNames: [String] = []
    /// Of a standby's origin: the line's running checksum at `end`, once a file has told it.
    package var followedChecksum: UInt32?
    /// Of a line: the histories of the copies of its cluster that had written at the URL when it began.
    var disowned: [Lineage] = []
    /// Whether its writer served the v2 API, whose keys no restore brings back, and no operator had accepted that.
    package var omitsV2Keys = false

    package init() {}

    /// Whether the cluster that wrote this is recorded to have passed through the end of `earlier`.
    package func continues(_ earlier: BackupHeader) -> Bool {
        guard let history, let other = earlier.history else { return false }
        return isOfOneCluster(with: earlier) && history.includes(other)
    }

    /// Of a line's opening: whether `other` is the history of a copy from which the line has parted.
    func disowns(_ other: Lineage) -> Bool { disowned.contains { other.includes($0) } }

    /// Whether it ends before a leader's first entry, so that every cluster which was started alike seems to continue it.
    var isAnybodysPast: Bool { history?.terms.allSatisfy { $0.number == 1 } ?? false }

    /// Of a line's opening: whether its other files are.
    package var isEncrypted: Bool { suffix.hasSuffix(".age") }

    /// A cluster that was forced from another keeps its ID.
    package func isOfOneCluster(with other: BackupHeader) -> Bool {
        clusterID == other.clusterID && history?.forcing == other.history?.forcing
    }

    /// The first release recorded no range, so its files reach from the `time` of the one before.
    func times(after time: Int64) -> ClosedRange<Int64> { times ?? min(time, end.time)...max(time, end.time) }

    /// Whether `files` have the snapshot of the base that this describes, at its full length.
    func hasSnapshot(in files: LineFiles) -> Bool {
        files.sizes[.database(.init(end))].map { storedSize == 0 || storedSize == $0 } ?? false
    }

    mutating func include(_ more: ClosedRange<Int64>) {
        times = min(more.lowerBound, times?.lowerBound ?? .max)...max(more.upperBound, times?.upperBound ?? .min)
    }

    /// Far above any real index, revision or size, and low enough that sums do not overflow.
    static let largestNumber: UInt64 = 1 << 62

    var encoded: [UInt8] {
        var writer = WireWriter()
        writer.string(1, name)
        writer.varint(2, lineID)
        writer.varint(3, clusterID)
        writer.varint(4, self.writer)
        writer.varint(5, first)
        writer.varint(6, end.index)
        writer.int64(7, end.revision)
        writer.int64(8, end.time)
        writer.varint(9, UInt64(checksumBefore))
        writer.varint(10, UInt64(checksum))
        writer.varint(11, anchor.index)
        writer.bytes(12, anchor.hash)
        writer.string(13, suffix)
        writer.varint(14, UInt64(databaseSize))
        writer.bytes(15, databaseHash)
        writer.int64(16, minimumLeaseTTL)
        writer.bool(17, persistsCheckpoints)
        writer.bool(18, followsRepair)
        writer.varint(20, restoredFrom)
        if let history { writer.alwaysBytes(21, history.encoded) }
        writer.int64(22, elapsed)
        if let parent {
            writer.alwaysVarint(23, parent.lineID)
            writer.varint(24, parent.index)
        }
        if let times {
            writer.alwaysVarint(25, UInt64(bitPattern: times.lowerBound))
            writer.alwaysVarint(26, UInt64(bitPattern: times.upperBound))
        }
        writer.varint(27, UInt64(storedSize))
        if let previousBase {
            writer.alwaysVarint(28, previousBase.index)
            writer.int64(29, previousBase.milliseconds)
        }
        writer.bool(30, isLate)
        for name in keptNames { writer.string(31, name) }
        if let followedChecksum { writer.alwaysVarint(32, UInt64(followedChecksum)) }
        for other in disowned { writer.alwaysBytes(33, other.encoded) }
        writer.bool(34, omitsV2Keys)
        return writer.bytes
    }

    init(decoding bytes: UnsafeRawBufferPointer) throws(WireError) {
        var reader = WireReader(bytes)
        while let tag = try reader.next() {
            switch tag.field {
            case 1: name = String(decoding: try reader.bytes(tag), as: UTF8.self)
            case 2: lineID = try reader.varint(tag)
            case 3: clusterID = try reader.varint(tag)
            case 4: writer = try reader.varint(tag)
            case 5: first = try reader.bounded(tag)
            case 6: end.index = try reader.bounded(tag)
            case 7: end.revision = Int64(try reader.bounded(tag))
            case 8: end.time = try reader.int64(tag)
            case 9: checksumBefore = UInt32(truncatingIfNeeded: try reader.varint(tag))
            case 10: checksum = UInt32(truncatingIfNeeded: try reader.varint(tag))
            case 11: anchor.index = try reader.bounded(tag)
            case 12: anchor.hash = try reader.byteArray(tag)
            case 13: suffix = String(decoding: try reader.bytes(tag), as: UTF8.self)
            case 14: databaseSize = Int(try reader.bounded(tag))
            case 15: databaseHash = try reader.byteArray(tag)
            case 16: minimumLeaseTTL = Int64(try reader.bounded(tag))
            case 17: persistsCheckpoints = try reader.bool(tag)
            case 18: followsRepair = try reader.bool(tag)
            case 20: restoredFrom = try reader.varint(tag)
            case 21: history = Lineage(decoding: try reader.bytes(tag))
            case 22: elapsed = Int64(try reader.bounded(tag))
            case 23: parent = Fork(lineID: try reader.varint(tag), index: 0)
            case 24:
                let index = try reader.bounded(tag)
                parent?.index = index
            case 25, 26:
                let time = try reader.int64(tag)
                include(time...time)
            case 27: storedSize = Int(try reader.bounded(tag))
            case 28: previousBase = BackupFile.Base(index: try reader.bounded(tag), milliseconds: 0)
            case 29:
                let milliseconds = try reader.int64(tag)
                previousBase?.milliseconds = milliseconds
            case 30: isLate = try reader.bool(tag)
            case 31: keptNames.append(String(decoding: try reader.bytes(tag), as: UTF8.self))
            case 32: followedChecksum = UInt32(truncatingIfNeeded: try reader.varint(tag))
            case 33: if let other = Lineage(decoding: try reader.bytes(tag)) { disowned.append(other) }
            case 34: omitsV2Keys = try reader.bool(tag)
            default: try reader.skip(tag)
            }
        }
    }
}

/// A place in a line, from which another goes on.
package struct Fork: Equatable, Sendable {
    package var lineID: UInt64
    package var index: UInt64
}

/// Identifies the history that leads to a file's end.
///
/// Cluster ID, index and term do not: a restored, forced or fresh cluster can repeat all three. But a request's ID contains the time
/// at which its member started, so only logs with a common past hold the same request at the same index.
package struct Anchor: Equatable, Sendable {
    /// The last entry that is a request.
    package var index: UInt64 = 0
    /// The SHA-256 of the entries from there to the end.
    package var hash: [UInt8] = []
}

extension WireReader {
    mutating func bounded(_ tag: WireTag) throws(WireError) -> UInt64 {
        let value = try varint(tag)
        guard value <= BackupHeader.largestNumber else { throw WireError(.badValue(field: tag.field), offset: offset) }
        return value
    }
}
