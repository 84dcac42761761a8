import EtcdChecksum
import EtcdInvariants
import EtcdRaftMessages
import EtcdWireFormat

/// The history that made a store: what it began with, and the entries that were applied to that.
///
/// Ids, indexes and terms cannot tell histories apart. Members that are restored, emptied or rolled back get the same ones again.
package struct Lineage: Codable, Equatable, Sendable {
    /// The entries of one term that have data. A term is one run of one leader, so its first entry tells which run.
    package struct Term: Codable, Equatable, Sendable {
        package var number: UInt64
        package var first: UInt64
        package var last: UInt64
        /// The CRC-32C of the first entry, which has a request id with the time in it.
        package var fingerprint: UInt32
    }

    /// A start with `--force-new-cluster`, with a `db` from elsewhere, or with a past that may hide either. It may leave no trace in
    /// the log.
    package struct Forcing: Codable, Equatable, Sendable {
        package var id: UInt64
        /// The last entry from before it; 0 if that is not known.
        package var index: UInt64

        package init(id: UInt64, index: UInt64) { (self.id, self.index) = (id, index) }
    }

    /// How a store relates to that of a member which would give way to it.
    package enum Relation: String, Codable, Sendable {
        /// It began the same, and has applied every entry that the member has.
        case continues
        /// Nothing contradicts that, and nothing shows it.
        case unknown
        /// It began with other keys.
        case otherOrigin
        /// The two have applied different entries at one index.
        case otherLog

        /// For a message about the other store.
        package var description: String {
            switch self {
            case .continues: "its store continues this member's history"
            case .unknown: "nothing shows that its store has all that this member's had"
            case .otherOrigin: "its store did not begin with the same keys as this member's"
            case .otherLog: "it has other log entries than this member has applied"
            }
        }
    }

    /// The origin of a store that began without keys.
    package static let empty: UInt64 = 1
    /// A damaged member that has missed about this many elections waits for a person. It keeps a report at a few kilobytes.
    package static let maximumTerms = 128
    /// The founders' term and the first leader's are never forgotten. They tell members that have begun again from the others.
    private static let firstTerms = 2

    /// ``empty``, or the hash of a restored backup. Nil if that is not known, as after a move from etcd.
    package private(set) var origin: UInt64?
    /// Whether a leader has made up the origin. Members share such a one only after their stores were found equal.
    package private(set) var isOriginChosen = false
    /// The last one. The old cluster may go on beside this, so a backup tells the two apart.
    package var forcing: Forcing?
    /// The first and the newest, in order.
    package private(set) var terms: [Term] = []
    /// The last entry that is accounted for.
    package private(set) var through: UInt64
    /// The last entry that was not seen, since it came in a snapshot without a lineage; 0 for none.
    package private(set) var lastUnseen: UInt64 = 0

    package init(origin: UInt64?, through: UInt64 = 0) {
        self.origin = origin
        self.through = through
    }

    /// `entry` is committed. Entries come in order, and may come again after a start.
    package mutating func note(_ entry: Entry) {
        guard entry.index > through else { return }
        if entry.index > through + 1 { lastUnseen = entry.index - 1 }
        through = entry.index
        guard !entry.data.isEmpty else { return }
        if terms.last?.number == entry.term {
            if !entry.isForced { terms[terms.count - 1].last = entry.index }
            return
        }
        // Each founder writes term 1 for itself, with the names by which it knows the others.
        let fingerprint = entry.term == 1 ? 0 : CRC32C.update(0, entry.data)
        append(Term(number: entry.term, first: entry.index, last: entry.index, fingerprint: fingerprint))
    }

    private mutating func append(_ term: Term) {
        terms.append(term)
        if terms.count > Self.maximumTerms { terms.remove(at: Self.firstTerms) }
    }

    /// The history of a store that is at `index`. A member that had nothing has got that store from elsewhere.
    package func at(_ index: UInt64) -> Lineage {
        var result = self
        if through < index && holdsNothing { result.origin = nil }
        if through < index { result.lastUnseen = index }
        result.through = index
        result.terms.removeAll { $0.first > index }
        for place in result.terms.indices { result.terms[place].last = min(result.terms[place].last, index) }
        return result
    }

    /// From now on the store counts as made from `origin`.
    package mutating func choose(origin: UInt64) {
        invariant(self.origin == nil, "a known origin is given up")
        self.origin = origin
        isOriginChosen = true
    }

    /// The whole store was found equal to that of a member with the history `other`. Unless the two contradict each other, the
    /// result has what either has seen.
    package mutating func adopt(_ other: Lineage) {
        invariant(other.origin != nil, "a history is adopted from a member that does not know it")
        var adopted = other.at(min(through, other.through))
        if !contradicts(other) { adopted.merge(at(adopted.through)) }
        for term in terms where term.last > adopted.through {
            if adopted.terms.last?.number == term.number {
                adopted.terms[adopted.terms.count - 1].last = term.last
            } else {
                adopted.append(term)
            }
        }
        if lastUnseen > adopted.through { adopted.lastUnseen = max(adopted.lastUnseen, lastUnseen) }
        adopted.through = through
        self = adopted
    }

    /// Both end at one index. The one whose gaps end first has all entries from there on, and the other adds to those before.
    private mutating func merge(_ other: Lineage) {
        let (fuller, rest) = other.lastUnseen < lastUnseen ? (other, self) : (self, other)
        let parts = fuller.terms + rest.at(min(fuller.lastUnseen, through)).terms
        (terms, lastUnseen) = ([], fuller.lastUnseen)
        for term in parts.sorted(by: { $0.first < $1.first }) {
            if let last = terms.last, last.number == term.number {
                terms[terms.count - 1].last = max(last.last, term.last)
            } else {
                append(term)
            }
        }
    }

    /// Whether some entries were not seen.
    package var hasGaps: Bool { lastUnseen > 0 }

    package func wouldChange(byAdopting other: Lineage) -> Bool {
        var adopted = self
        adopted.adopt(other)
        return adopted != self
    }

    /// Whether `other` is of this history and has seen entries in its gaps.
    package func wouldLearn(from other: Lineage) -> Bool {
        guard origin == other.origin, forcing == other.forcing, !forks(from: other) else { return false }
        var adopted = self
        adopted.adopt(other)
        let end = min(lastUnseen, through)
        return adopted.lastUnseen < lastUnseen || adopted.at(end).terms != at(end).terms
    }

    /// An order in which equal stores settle on one origin without a leader. One that was chosen may be shared already, and comes first.
    /// A forcing is not given up for that, since a backup may rest on it.
    package func precedes(_ other: Lineage) -> Bool {
        func rank(_ one: Lineage) -> (Int, UInt64) { (one.isOriginChosen ? 0 : 1, one.origin ?? .max) }
        return forcing == other.forcing && rank(self) < rank(other)
    }

    /// Whether the store has never had a key. The entries of term 1 only add the first members.
    private var holdsNothing: Bool { origin == Self.empty && terms.allSatisfy { $0.number == 1 } }

    package func relation(to earlier: Lineage) -> Relation {
        if forks(from: earlier) { return .otherLog }
        if earlier.holdsNothing { return .continues }
        guard origin != nil, origin == earlier.origin else { return contradicts(earlier) ? .otherOrigin : .unknown }
        // A member that does not know its last write cannot be shown to get it back.
        guard earlier.lastUnseen <= earlier.terms.last?.last ?? 0 else { return .unknown }
        // Terms between the first ones and the next here may be forgotten. The newest must be here in any case.
        let oldest = terms.dropFirst(Self.firstTerms).first?.number ?? .max
        let needed = earlier.terms.filter { $0.number >= oldest || $0 == earlier.terms.last }
        let hasAll = needed.allSatisfy { term in
            terms.contains {
                ($0.number, $0.first, $0.fingerprint) == (term.number, term.first, term.fingerprint)
                    && $0.last >= term.last
            }
        }
        return hasAll ? .continues : .unknown
    }

    /// Whether this history has passed through `earlier`. It needs no origin: only one run of a leader has a term's first entry.
    package func includes(_ earlier: Lineage) -> Bool {
        guard through >= earlier.through else { return false }
        guard let last = earlier.terms.last, last.number > 1 else {
            return origin != nil && origin == earlier.origin && !earlier.isOriginChosen
        }
        return earlier.lastUnseen < last.last
            && terms.contains {
                ($0.number, $0.first, $0.fingerprint) == (last.number, last.first, last.fingerprint)
                    && $0.last >= last.last
            }
    }

    /// Whether the two are known to be different histories.
    package func contradicts(_ other: Lineage) -> Bool {
        if let own = knownOrigin, let theirs = other.knownOrigin, own != theirs { return true }
        return forks(from: other)
    }

    /// Whether a log with this history can have `term` at `index`.
    package func admits(term: UInt64, at index: UInt64) -> Bool {
        index == 0
            || !terms.contains { $0.first <= index && $0.number > term || $0.last >= index && $0.number < term }
    }

    /// A member that joins has none yet.
    package var knownOrigin: UInt64? { isOriginChosen || through == 0 && origin == Self.empty ? nil : origin }

    /// In one log, terms grow with the index, and an index has one entry.
    private func forks(from other: Lineage) -> Bool {
        terms.contains { own in
            other.terms.contains { theirs in
                guard own.number != theirs.number else {
                    if own.last < theirs.last
                        ? hasSeenEnd(of: own) : theirs.last < own.last && other.hasSeenEnd(of: theirs)
                    {
                        return true
                    }
                    if own.first == theirs.first { return own.fingerprint != theirs.fingerprint }
                    return own.first > theirs.first ? hasSeenBeginning(of: own) : other.hasSeenBeginning(of: theirs)
                }
                return own.number < theirs.number ? own.last >= theirs.first : theirs.last >= own.first
            }
        }
    }

    private func hasSeenEnd(of term: Term) -> Bool { term != terms.last && lastUnseen < term.last }

    private func hasSeenBeginning(of term: Term) -> Bool {
        lastUnseen == 0 || terms.contains { $0.number < term.number && $0.last > lastUnseen }
    }

    /// Whether it is as ``note(_:)`` makes them. What comes from a file or another member is not used otherwise.
    package var isWellFormed: Bool {
        terms.count <= Self.maximumTerms && terms.allSatisfy { $0.first <= $0.last && $0.last <= through }
            && zip(terms, terms.dropFirst()).allSatisfy { $0.last < $1.first }
    }
}

extension Entry {
    /// `--force-new-cluster` writes changes of members without a proposal's ID, as only founders do otherwise. They have the term of
    /// the old cluster's leader, so that they would pass for what that has committed meanwhile.
    package var isForced: Bool {
        type == .configurationChange && term > 1 && (try? ConfigurationChange(decoding: data))?.id == 0
    }
}

extension Lineage {
    package var encoded: [UInt8] {
        var writer = WireWriter()
        if let origin { writer.alwaysVarint(1, origin) }
        writer.bool(2, isOriginChosen)
        writer.varint(3, through)
        for term in terms {
            for number in [term.number, term.first, term.last, UInt64(term.fingerprint)] {
                writer.alwaysVarint(4, number)
            }
        }
        writer.varint(5, lastUnseen)
        if let forcing {
            writer.alwaysVarint(6, forcing.id)
            writer.varint(7, forcing.index)
        }
        return writer.bytes
    }

    package init?(decoding bytes: UnsafeRawBufferPointer) {
        self.init(origin: nil)
        var numbers: [UInt64] = []
        var reader = WireReader(bytes)
        do {
            while let tag = try reader.next() {
                switch tag.field {
                case 1: origin = try reader.varint(tag)
                case 2: isOriginChosen = try reader.bool(tag)
                case 3: through = try reader.varint(tag)
                case 4: try reader.appendVarints(tag, to: &numbers)
                case 5: lastUnseen = try reader.varint(tag)
                case 6: forcing = Forcing(id: try reader.varint(tag), index: 0)
                case 7:
                    let index = try reader.varint(tag)
                    forcing?.index = index
                default: try reader.skip(tag)
                }
            }
        } catch {
            return nil
        }
        guard numbers.count % 4 == 0 else { return nil }
        terms = stride(from: 0, to: numbers.count, by: 4).map {
            Term(
                number: numbers[$0], first: numbers[$0 + 1], last: numbers[$0 + 2],
                fingerprint: UInt32(truncatingIfNeeded: numbers[$0 + 3]))
        }
        guard isWellFormed else { return nil }
    }
}
