import EtcdWireFormat

/// What a standby's surveys have found. It is kept on disk for a takeover that cannot reach the store.
package struct StandbyFindings: Equatable {
    /// Far more lines than a history has within a retention, and few enough for one small file.
    fileprivate static let lineLimit = 1_000

    /// The highest revision seen in any line.
    package var highestRevision: Int64 = 0
    /// Whether another history may be meant instead, as after a restore.
    package var hasRival = false
    /// Whether it has not reached the newest state that it saw of its own line or history, or did not find its line.
    package var isBehind = false
    /// How far its own line, and each that continues it, was seen to go. The store must not go back behind that.
    var reaches: [Reach] = []
    /// The same for the lines of other histories, by their files' names.
    private(set) var strangers: [Reach] = []
    /// The numbers of lines that lead to the standby's state. They name its history also after they have expired.
    private(set) var ownNumbers: Set<Int> = []
    /// Those of them that were last seen on a line of another history, as in a store that has begun again.
    private(set) var reusedNumbers: Set<Int> = []
    /// The numbers of all lines at the last survey.
    private(set) var listedNumbers: Set<Int> = []
    /// The IDs of other histories' lines that came before the one on which the standby began. They are no rivals until they grow.
    private(set) var earlier: [UInt64]?

    init() {}

    /// Records a survey. `relatives` is nil for a standby without a state.
    mutating func note(_ catalog: BackupCatalog, _ relatives: Relatives?) {
        highestRevision = max(highestRevision, catalog.highestRevision)
        guard let relatives else { return }
        let origin = relatives.origin
        if relatives.own?.end.end != origin.end || relatives.own?.isUnreadable == true { isBehind = true }
        // Another cluster's backup says no more than that.
        guard !relatives.heirs.isEmpty else { return }
        func numbers(_ lines: [LineContents]) -> Set<Int> { Set(lines.suffix(Self.lineLimit).map(\.line.number)) }
        listedNumbers = numbers(catalog.lines)
        let all = ownNumbers.union(numbers(relatives.ancestors)).sorted()
        ownNumbers = Set(all.prefix(Self.lineLimit) + [Reach(origin).number])
        reusedNumbers = reusedNumbers.subtracting(listedNumbers).union(
            ownNumbers.intersection(numbers(relatives.strangers)))
        if earlier == nil, let own = relatives.own {
            earlier = relatives.strangers.filter { $0.line.number < own.line.number }.suffix(Self.lineLimit).map(\.id)
        }
        for stranger in relatives.strangers where stranger.id != 0 {
            let hasGrown = strangers.note(stranger.line, reaching: stranger.files.reach)
            if hasGrown { earlier?.removeAll { $0 == stranger.id } }
        }
        hasRival =
            relatives.rival(in: catalog, earlier: earlier ?? []) != nil
            || catalog.tips(among: relatives.heirs).count > 1
        for heir in relatives.heirs where heir.hasHadBase { reaches.note(heir.line, reaching: heir.reach) }
        reaches.removeAll { reach in
            reach.isPassed(by: origin)
                || relatives.strangers.contains { $0.id == reach.lineID && $0.reach >= reach.index }
        }
    }

    /// The operator has chosen another one.
    mutating func forgetHistory() {
        let highest = highestRevision
        self = StandbyFindings()
        (highestRevision, isBehind) = (highest, true)
    }

    struct Reach: Equatable {
        var number: Int
        var lineID: UInt64 = 0
        var index: UInt64 = 0

        /// Whether a standby with this `origin` has left the line behind.
        func isPassed(by origin: BackupHeader) -> Bool { lineID != origin.lineID && index <= origin.end.index }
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
        for reach in strangers {
            writer.alwaysVarint(12, UInt64(reach.number))
            writer.varint(13, reach.lineID)
            writer.varint(14, reach.index)
        }
        for number in ownNumbers.sorted() { writer.int64(4, Int64(number)) }
        for number in reusedNumbers.sorted() { writer.int64(8, Int64(number)) }
        for number in listedNumbers.sorted() { writer.int64(9, Int64(number)) }
        writer.bool(10, earlier != nil)
        for id in earlier ?? [] { writer.alwaysVarint(11, id) }
        return writer.bytes
    }

    init(decoding bytes: UnsafeRawBufferPointer) throws(WireError) {
        var reader = WireReader(bytes)
        while let tag = try reader.next() {
            switch tag.field {
            case 1: highestRevision = Int64(try reader.bounded(tag))
            case 2: hasRival = try reader.bool(tag)
            case 3: isBehind = try reader.bool(tag)
            case 4: ownNumbers.insert(Int(try reader.bounded(tag)))
            case 5: reaches.append(Reach(number: Int(try reader.bounded(tag))))
            case 6 where !reaches.isEmpty: reaches[reaches.count - 1].lineID = try reader.varint(tag)
            case 7 where !reaches.isEmpty: reaches[reaches.count - 1].index = try reader.varint(tag)
            case 8: reusedNumbers.insert(Int(try reader.bounded(tag)))
            case 9: listedNumbers.insert(Int(try reader.bounded(tag)))
            case 10: earlier = try reader.bool(tag) ? [] : nil
            case 11 where earlier != nil: earlier?.append(try reader.varint(tag))
            case 12: strangers.append(Reach(number: Int(try reader.bounded(tag))))
            case 13 where !strangers.isEmpty: strangers[strangers.count - 1].lineID = try reader.varint(tag)
            case 14 where !strangers.isEmpty: strangers[strangers.count - 1].index = try reader.varint(tag)
            default: try reader.skip(tag)
            }
        }
    }
}

extension [StandbyFindings.Reach] {
    /// Returns whether the line was known, and has grown.
    @discardableResult
    mutating func note(_ line: BackupLine, reaching index: UInt64) -> Bool {
        let reach = Element(number: line.number, lineID: line.opening.lineID, index: index)
        guard let known = firstIndex(where: { $0.lineID == reach.lineID }) else {
            self = suffix(StandbyFindings.lineLimit - 1) + [reach]
            return false
        }
        guard self[known].index < index else { return false }
        self[known] = reach
        return true
    }
}

extension StandbyFindings.Reach {
    /// A standby's own state shows how far its line went.
    init(_ origin: BackupHeader) {
        self.init(number: BackupLine.number(of: origin.name) ?? 0, lineID: origin.lineID, index: origin.end.index)
    }
}
