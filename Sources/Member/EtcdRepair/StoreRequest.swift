import EtcdDataDirectory
import EtcdLineage
import EtcdRaftMessages
import EtcdWireFormat

/// A damaged member asks for a store. It repeats the request until one has arrived.
package struct StoreRequest: Codable, Equatable, Sendable {
    package var member: UInt64
    /// A random number that names this repair. The store that is sent for it is newer than its first request.
    package var repair: UInt64
    /// The bytes for which the member's disk has room.
    package var room: Int
    /// The history that the member had.
    package var lineage: Lineage
    package var damage = DatabaseDamage.Kind.corrupt
    /// Whether an operator has told it to give way.
    package var isDecided = false

    package init(member: UInt64, repair: UInt64, room: Int, lineage: Lineage) {
        self.member = member
        self.repair = repair
        self.room = room
        self.lineage = lineage
    }

    /// Why the member must not give way to a store with the history `donor`; nil if it may. Both ends ask this.
    package func refusal(of donor: Lineage) -> Lineage.Relation? {
        let relation = lineage.isWellFormed ? donor.relation(to: lineage) : .unknown
        // No decision helps: the member has acknowledged entries of another log, so it needs a new id.
        if relation == .otherLog { return relation }
        if isDecided { return nil }
        return relation != .continues ? relation : damage == .ahead ? .unknown : nil
    }
}

/// The answer to a ``StoreRequest``.
package enum StoreOffer: Codable, Equatable, Sendable {
    /// The member that was asked does not lead. It names the leader's peer URLs, if it knows one.
    case notLeader(leader: [String])
    case comparing
    case sending
    case otherHistory(Lineage.Relation)
    case noMajority
    case noRoom(bytes: Int)
    /// The last transfer has failed, and the next is not due yet.
    case failed
    case notAMember
    case removed
}

/// What a snapshot's message says about its store, in the field `context`, which etcd leaves empty and ignores.
package struct SnapshotLabel: Equatable, Sendable {
    package var lineage: Lineage
    /// See ``StoreStanding/confirmed(revision:)``.
    package var isConfirmed: Bool
    /// The repair that it is for; nil if Raft has asked for it.
    package var repair: UInt64?

    package init(_ lineage: Lineage, isConfirmed: Bool, repair: UInt64?) {
        self.lineage = lineage
        self.isConfirmed = isConfirmed
        self.repair = repair
    }

    /// Nil if `message` is no snapshot, or has no label.
    package init?(_ message: Message) {
        guard message.type == .snapshot, let index = message.snapshot?.metadata.index else { return nil }
        var (lineage, repair) = (Lineage?.none, UInt64?.none)
        var isConfirmed = false
        try? message.context.withUnsafeBytes { bytes in
            var reader = WireReader(bytes)
            while let tag = try reader.next() {
                switch tag.field {
                case 1: lineage = Lineage(decoding: try reader.bytes(tag))
                case 2: repair = try reader.varint(tag)
                case 3: isConfirmed = try reader.bool(tag)
                default: try reader.skip(tag)
                }
            }
        }
        guard let lineage else { return nil }
        self.init(lineage.at(index), isConfirmed: isConfirmed, repair: repair)
    }

    package var encoded: [UInt8] {
        var writer = WireWriter()
        writer.alwaysBytes(1, lineage.encoded)
        if let repair { writer.alwaysVarint(2, repair) }
        writer.bool(3, isConfirmed)
        return writer.bytes
    }
}
