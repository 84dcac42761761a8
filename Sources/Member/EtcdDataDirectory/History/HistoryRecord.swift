import EtcdChecksum
import EtcdLineage
import EtcdMembership
import EtcdRaft
import EtcdWireFormat

/// What a member knows about its store and its log beside those themselves.
package struct HistoryRecord: Equatable, Sendable {
    package var lineage: Lineage
    package private(set) var standing = StoreStanding.unconfirmed(.member)
    /// Whether the store need not be what the log makes: it was disputed, put in the place of another, or made a new cluster.
    package internal(set) var isChosen = false
    /// The end of the entries that the member had acknowledged and has lost, until it has them again.
    package var lostEntries: LogPosition?
    /// How the last contested entries were applied. A restart does not apply them again, but the backup and the other members may ask.
    package var rulings: [Ruling] = []
    /// Whether the member may have applied an entry differently from the others, and no comparison has settled that yet.
    package var isInDoubt = false
    /// Whether the member had no intact and current file, so that its log is all that tells of its past. Its next start takes note of that.
    var isUnrecorded = false
    /// A fingerprint of the store, from an orderly stop until the next start.
    var leftStore: UInt64?

    /// The record of a store that is not confirmed.
    package init(_ lineage: Lineage) { self.lineage = lineage }

    /// The record of a store that begins here, so that there is nothing to confirm.
    init(beginning lineage: Lineage) {
        self.init(lineage)
        note(.confirmation(revision: 0))
    }

    package mutating func note(_ event: StoreStanding.Event) {
        standing = standing.after(event)
        isChosen = isChosen || !opponents.isEmpty || standing.writer != .member
    }

    package var isConfirmed: Bool { standing.confirmedRevision != nil }

    package var opponents: Set<UInt64> { standing.opposition.members }

    /// Whether there is a question that an operator's ``Decision`` would answer.
    package var takesDecision: Bool { !opponents.isEmpty || lostEntries != nil }

    /// Whether a member that has applied the whole log might still lack this store or its lineage.
    package var isBeyondLog: Bool { isChosen || lineage.forcing != nil }
}

/// The encoding is a protobuf message, followed by its CRC-32C in four bytes, little-endian.
extension HistoryRecord {
    private enum Field: Int {
        case lineage = 1
        case opponents, confirmedRevision, hasUnknownWriter, isChosen, hasOtherWriter, leftStore
        case differsBeyondKeys, isUnrecorded, isOnTrial
        /// Triples of index, flaws and certainty.
        case rulings
        case isInDoubt
        /// Term and index.
        case lostEntries
    }

    var encoded: [UInt8] {
        var writer = WireWriter()
        func write(_ field: Field, _ numbers: [UInt64]) {
            for number in numbers { writer.alwaysVarint(field.rawValue, number) }
        }
        func write(_ field: Field, _ isSet: Bool) { write(field, isSet ? [1] : []) }
        writer.alwaysBytes(Field.lineage.rawValue, lineage.encoded)
        write(.opponents, opponents.sorted())
        write(.confirmedRevision, standing.confirmedRevision.map { [UInt64(clamping: $0)] } ?? [])
        write(.hasUnknownWriter, standing.writer == .unknown)
        write(.isChosen, isChosen)
        write(.hasOtherWriter, standing.writer != .member)
        write(.leftStore, leftStore.map { [$0] } ?? [])
        write(.differsBeyondKeys, standing.opposition.isBeyondKeys)
        write(.isUnrecorded, isUnrecorded)
        write(.isOnTrial, standing.isOnTrial)
        write(.rulings, rulings.flatMap { [$0.index, UInt64($0.flaws.rawValue), $0.isCertain ? 1 : 0] })
        write(.isInDoubt, isInDoubt)
        write(.lostEntries, lostEntries.map { [$0.term, $0.index] } ?? [])
        return Self.sealed(writer.bytes)
    }

    /// Nil if `bytes` are not intact.
    init?(decoding bytes: [UInt8]) {
        guard bytes.count > 4, case let body = Array(bytes.dropLast(4)), Self.sealed(body) == bytes,
            let (lineage, fields) = try? body.withUnsafeBytes(Self.fields), let lineage
        else { return nil }
        func isSet(_ field: Field) -> Bool { fields[field]?.last ?? 0 != 0 }
        self.init(lineage)
        if let revision = fields[.confirmedRevision]?.last.flatMap(Int64.init(exactly:)) {
            standing = .confirmed(revision: revision)
        } else {
            let writer: StoreStanding.Writer =
                isSet(.hasUnknownWriter) ? .unknown : isSet(.hasOtherWriter) ? .anotherProgram : .member
            standing = isSet(.isOnTrial) ? .onTrial(writer) : .unconfirmed(writer)
        }
        isChosen = isSet(.isChosen)
        note(.opposition(.init(Set(fields[.opponents] ?? []), isBeyondKeys: isSet(.differsBeyondKeys))))
        leftStore = fields[.leftStore]?.last
        isUnrecorded = isSet(.isUnrecorded)
        isInDoubt = isSet(.isInDoubt)
        if let end = fields[.lostEntries], end.count == 2 { lostEntries = LogPosition(term: end[0], index: end[1]) }
        let numbers = fields[.rulings] ?? []
        rulings = stride(from: 0, to: numbers.count - 2, by: 3).map {
            Ruling(
                index: numbers[$0], flaws: PatchFlaws(rawValue: UInt32(truncatingIfNeeded: numbers[$0 + 1])),
                isCertain: numbers[$0 + 2] != 0)
        }
    }

    private static func fields(in body: UnsafeRawBufferPointer) throws -> (Lineage?, [Field: [UInt64]]) {
        var lineage: Lineage?
        var fields: [Field: [UInt64]] = [:]
        var reader = WireReader(body)
        while let tag = try reader.next() {
            switch Field(rawValue: tag.field) {
            case .lineage: lineage = Lineage(decoding: try reader.bytes(tag))
            case let field?: try reader.appendVarints(tag, to: &fields[field, default: []])
            case nil: try reader.skip(tag)
            }
        }
        return (lineage, fields)
    }

    private static func sealed(_ body: [UInt8]) -> [UInt8] {
        body + withUnsafeBytes(of: CRC32C.update(0, body).littleEndian, Array.init)
    }
}
