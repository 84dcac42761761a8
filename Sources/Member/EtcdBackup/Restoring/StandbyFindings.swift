import EtcdWireFormat

/// What a standby's surveys have found. It is kept on disk for a takeover that cannot reach the store.
package struct StandbyFindings: Equatable {
    /// Far more lines than a history has within a retention, and few enough for one small file.
    private static let lineLimit = 1_000

    /// The highest revision seen in any line.
    package var highestRevision: Int64 = 0
    /// Whether another history may be meant instead, as after a restore.
    package var hasRival = false
    /// Whether it has not reached the newest state that it saw of its own line or history, or did not find its line.
    package var isBehind = false
    /// The newest entry that the name of a file has promised in the line that it followed then.
    var listedLine: UInt64 = 0
    var listedIndex: UInt64 = 0
    /// The number of the last line that was seen to continue its history.
    var heir = 0
    /// The numbers of lines that lead to the standby's state. They name its history also after they have expired.
    var lines: [Int] = []

    init() {}

    mutating func add(_ line: Int) {
        if !lines.contains(line), lines.count < Self.lineLimit { lines.append(line) }
    }

    var encoded: [UInt8] {
        var writer = WireWriter()
        writer.int64(1, highestRevision)
        writer.bool(2, hasRival)
        writer.bool(3, isBehind)
        writer.varint(5, listedLine)
        writer.varint(6, listedIndex)
        writer.int64(7, Int64(heir))
        for line in lines { writer.int64(4, Int64(line)) }
        return writer.bytes
    }

    init(decoding bytes: UnsafeRawBufferPointer) throws(WireError) {
        var reader = WireReader(bytes)
        while let tag = try reader.next() {
            switch tag.field {
            case 1: highestRevision = Int64(try reader.bounded(tag))
            case 2: hasRival = try reader.bool(tag)
            case 3: isBehind = try reader.bool(tag)
            case 5: listedLine = try reader.varint(tag)
            case 6: listedIndex = try reader.varint(tag)
            case 4: add(Int(try reader.bounded(tag)))
            case 7: heir = Int(try reader.bounded(tag))
            default: try reader.skip(tag)
            }
        }
    }
}
