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
    /// How far its own line, and each that continues it, was seen to go. The store must not go back behind that.
    var reaches: [Reach] = []
    /// The numbers of lines that lead to the standby's state. They name its history also after they have expired.
    var lines: [Int] = []

    init() {}

    mutating func add(_ line: Int) {
        if !lines.contains(line), lines.count < Self.lineLimit { lines.append(line) }
    }

    struct Reach: Equatable {
        var number: Int
        var lineID: UInt64
        var index: UInt64
    }

    /// Only a standby that is stuck has more than two. The last ones count most.
    private static let reachLimit = 64

    mutating func note(_ line: BackupLine, reaching index: UInt64) {
        if let known = reaches.firstIndex(where: { $0.lineID == line.opening.lineID }) {
            reaches[known].index = max(reaches[known].index, index)
        } else {
            reaches =
                reaches.suffix(Self.reachLimit - 1) + [
                    Reach(number: line.number, lineID: line.opening.lineID, index: index)
                ]
        }
    }

    var encoded: [UInt8] {
        var writer = WireWriter()
        writer.int64(1, highestRevision)
        writer.bool(2, hasRival)
        writer.bool(3, isBehind)
        for reach in reaches {
            writer.alwaysVarint(5, UInt64(reach.number))
            writer.varint(6, reach.lineID)
            writer.varint(7, reach.index)
        }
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
            case 4: add(Int(try reader.bounded(tag)))
            case 5: reaches.append(Reach(number: Int(try reader.bounded(tag)), lineID: 0, index: 0))
            case 6 where !reaches.isEmpty: reaches[reaches.count - 1].lineID = try reader.varint(tag)
            case 7 where !reaches.isEmpty: reaches[reaches.count - 1].index = try reader.varint(tag)
            default: try reader.skip(tag)
            }
        }
    }
}
