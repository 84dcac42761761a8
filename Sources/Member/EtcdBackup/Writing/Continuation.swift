import Crypto
import EtcdDataDirectory
import EtcdInvariants
import EtcdLineage
import EtcdWireFormat

/// Compares the end of a line with a member's journal, and cuts the file that follows it.
struct Continuation {
    enum Verdict {
        /// The line leads to this member's state.
        case continues
        /// It is of another history.
        case differs
        /// It ends with an entry that this member has not applied.
        case ahead
        /// It ends before the journal begins, or only one of the two knows what the store began with.
        case unknown
    }

    let journal: BackupJournal
    /// The process's random number.
    let writer: UInt64

    func verdict(on head: BackupHeader, of line: BackupLine) -> Verdict {
        guard head.end.index <= journal.status.index else { return .ahead }
        guard hasOrigin(of: head, in: line) else { return .differs }
        guard knowsAsMuch(as: head), let blocks = journal.blocks(from: head.anchor.index, through: head.end.index)
        else { return .unknown }
        return anchor(from: head.anchor.index, through: head.end.index, in: blocks) == head.anchor
            ? .continues : .differs
    }

    /// Whether the member has passed through the end of `head`, however long ago.
    func hasPassed(_ head: BackupHeader) -> Bool {
        head.history.map { $0.forcing == history.forcing && history.includes($0) } ?? false
    }

    /// The last entry that the member has from `end`'s line; nil if its history has not gone through that line.
    func fork(from end: LineEnd) -> Fork? {
        let index = hasPassed(end.last) ? end.end.index : hasPassed(end.line.opening) ? lastShared(with: end.last) : nil
        return index.map { Fork(lineID: end.line.opening.lineID, index: $0) }
    }

    /// Whether a copy of this cluster has written `head`: it shares the member's past, and has entries that the member lacks.
    /// Unless the member has applied all that its cluster has committed, it may only be behind.
    func isOfCopy(_ head: BackupHeader) -> Bool {
        guard let theirs = head.history, lastShared(with: head) != nil, !hasPassed(head) else { return false }
        return head.end.index > journal.status.index || theirs.contradicts(history)
    }

    /// Whether `line` was begun to get away from this member's history.
    func isDisowned(by line: BackupLine) -> Bool { line.opening.disowns(history) }

    /// The last entry that both have from one leader. All clusters that begin empty share the first term.
    private func lastShared(with head: BackupHeader) -> UInt64? {
        let own = history
        guard let theirs = head.history, theirs.forcing == own.forcing else { return nil }
        for term in own.terms.reversed() where term.number > 1 {
            guard let same = theirs.terms.first(where: { $0.number == term.number }) else { continue }
            if same.first == term.first, same.fingerprint == term.fingerprint { return min(same.last, term.last) }
        }
        return nil
    }

    /// Whether the member has applied entries of `head` from after a fork that it does not know of, as when it has lost its history.
    func hasForgottenFork(of head: BackupHeader) -> Bool {
        let own = history
        guard let theirs = head.history, let forcing = theirs.forcing, forcing != own.forcing else { return false }
        return theirs.terms.last?.first ?? 0 > forcing.index && own.includes(theirs)
    }

    /// The same entries make another state from another beginning.
    func hasOrigin(of head: BackupHeader, in line: BackupLine) -> Bool {
        let own = history
        // The first release recorded no history, so its files belong to an unrecorded past, and to no forcing but their line's.
        guard let theirs = head.history else {
            return own.forcing?.index ?? 0 == 0 || own.forcing == line.opening.history?.forcing
        }
        return theirs.forcing == own.forcing && !theirs.contradicts(own)
    }

    /// A member that has lost its history contradicts none, though it may have been restored from another snapshot than its peers.
    private func knowsAsMuch(as head: BackupHeader) -> Bool {
        head.writer == writer || head.history.map { $0.knownOrigin == history.knownOrigin } ?? true
    }

    private var history: Lineage { journal.history(through: journal.status.index) }

    /// Where this member's cluster was forced out of one of `ends`.
    func forcedFork(from ends: [LineEnd]) -> Fork? {
        guard let forcing = history.forcing else { return nil }
        return ends.last { end in
            guard let theirs = end.last.history, theirs.forcing != forcing, end.start.index <= forcing.index else {
                return false
            }
            return history.includes(theirs.at(min(forcing.index, end.end.index)))
        }.map { Fork(lineID: $0.line.opening.lineID, index: min(forcing.index, $0.end.index)) }
    }

    /// Whether a line that began now would have an anchor that other members can match.
    var hasRecentRequest: Bool {
        var isFound = false
        Self.forEach(in: journal.blocks(from: nil, through: journal.status.index) ?? []) {
            if $0.isRequest { isFound = true }
        }
        return isFound
    }

    /// The opening of a line that begins at the member's present state.
    func opening(number: Int, id: UInt64, clusterID: UInt64, suffix: String) -> BackupLine {
        var line = BackupLine(number: number, opening: BackupHeader())
        (line.opening.lineID, line.opening.clusterID) = (id, clusterID)
        var header = line.header(for: .line, writer: writer)
        header.suffix = suffix
        header.end = journal.moment
        header.first = header.end.index + 1
        header.history = journal.history(through: header.end.index)
        let blocks = journal.blocks(from: nil, through: header.end.index) ?? []
        var start = header.first
        Self.forEach(in: blocks) { if $0.isRequest, $0.index <= header.end.index { start = $0.index } }
        header.anchor = anchor(from: start, through: header.end.index, in: blocks)
        line.opening = header
        return line
    }

    /// The log file after `head`, with about `limit` bytes at most; nil if the journal does not continue it.
    func file(after head: BackupHeader, of line: BackupLine, limit: Int) -> (header: BackupHeader, blocks: [[UInt8]])? {
        guard hasOrigin(of: head, in: line), knowsAsMuch(as: head),
            let blocks = journal.blocks(from: head.anchor.index, through: head.end.index, limit: limit),
            anchor(from: head.anchor.index, through: head.end.index, in: blocks) == head.anchor
        else { return nil }
        var header = line.header(for: .log(first: head.end.index + 1), writer: writer)
        header.first = head.end.index + 1
        (header.end, header.checksumBefore, header.checksum) = (head.end, head.checksum, head.checksum)
        var (start, startBlock) = (head.anchor.index, 0)
        var new: [[UInt8]] = []
        for (position, block) in blocks.enumerated() {
            var stored = WireWriter(capacity: block.count)
            // The journal's own blocks decode.
            _ = try? BackupRecord.forEach(in: block) { record, _ in
                guard record.index >= header.first else { return true }
                invariant(record.index == header.end.index + 1, "the journal has a hole")
                header.include(record.times)
                header.checksum = Redaction.encode(record, into: &stored, after: header.checksum)
                header.end = Moment(
                    index: record.index, revision: max(header.end.revision, record.revision), time: record.time)
                if record.isRequest { (start, startBlock) = (record.index, position) }
                return true
            }
            if !stored.bytes.isEmpty { new.append(stored.bytes) }
        }
        guard !new.isEmpty else { return nil }
        header.anchor = anchor(from: start, through: header.end.index, in: Array(blocks[startBlock...]))
        header.history = journal.history(through: header.end.index)
        return (header, new)
    }

    /// A member that has applied no request since it received a snapshot has nothing to show its history by. It hashes its own
    /// random number instead, so that no other process continues from there.
    private func anchor(from start: UInt64, through last: UInt64, in blocks: [[UInt8]]) -> Anchor {
        var hash = SHA256()
        var hasRequest = false
        Self.forEach(in: blocks) { record in
            guard record.index >= start, record.index <= last else { return }
            hasRequest = hasRequest || record.isRequest
            record.withIdentity { hash.update(bufferPointer: $0) }
        }
        if !hasRequest { withUnsafeBytes(of: writer.bigEndian) { hash.update(bufferPointer: $0) } }
        return Anchor(index: start, hash: Array(hash.finalize()))
    }

    private static func forEach(in blocks: [[UInt8]], _ visit: (BackupRecord) -> Void) {
        for block in blocks {
            _ = try? BackupRecord.forEach(in: block) { record, _ in
                visit(record)
                return true
            }
        }
    }
}
