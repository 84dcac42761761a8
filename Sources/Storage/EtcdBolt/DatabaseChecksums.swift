import EtcdChecksum
import EtcdDisk

/// Where a database's checksums came from when it was opened.
package enum ChecksumOrigin: Sendable {
    /// Their file is for this state of the database.
    case stored
    /// There was no file.
    case missing
    /// The file is for another state or owner: a program that keeps no checksums has written or replaced the database.
    case outdated
    /// The file fails its own checksums before it reaches this state.
    case corrupt
}

/// The checksums of an open database, and what keeps their file up to date. Owned by the writer.
///
/// A commit writes only pages that are free in the state before it. So their checksums are made durable ahead of the meta
/// page, and whichever of the two states a crash leaves, the file is right for it.
final class DatabaseChecksums {
    /// After a failure, this many commits pass before the file is written again: all of it, on a disk that may be full.
    private static let commitsBetweenAttempts = 100

    let origin: ChecksumOrigin
    private(set) var table: ChecksumTable
    private(set) var place: ChecksumFile
    /// Nil while there is no file, and for a database that is only read.
    private var journal: ChecksumJournal?
    /// The journal that is going to replace that one, and how many of the first sectors it is right for.
    private var successor: (journal: ChecksumJournal, sectors: Int)?
    /// The sectors that were written since the last commit.
    private var changed: [Range<Int>] = []
    private var commitsUntilAttempt = 0
    /// What the table was last stored for.
    private var states: (newest: Meta, before: Meta)

    /// The checksums of the state `meta` of `database`. Unless it is only read, they are made if `place` lacks them.
    init(_ place: ChecksumFile, of database: any DiskFile, _ meta: Meta, readOnly: Bool) throws(DiskError) {
        let sectors = Int(meta.pageCount) * meta.pageSize / SectorChecksum.size
        var contents = place.read(sectors: sectors)
        var isNext = false
        if contents?.states.contains(meta) != true, let next = place.next.read(sectors: sectors),
            next.states.contains(meta)
        {
            (contents, isNext) = (next, true)
        }
        self.place = place
        // A defragmentation's copy gets its checksums from verified pages.
        self.place.beforeRenewal = nil
        states = (meta, meta)
        if let contents, [nil, place.owner ?? contents.owner].contains(contents.owner),
            try contents.belong(to: database, meta)
        {
            self.place.owner = place.owner ?? contents.owner
            (origin, table) = (.stored, contents.table)
        } else {
            (origin, table) = (contents.map { $0.isBroken ? .corrupt : .outdated } ?? .missing, ChecksumTable())
        }
        table.extend(to: origin == .stored ? sectors : 0)
        guard !readOnly else { return }
        if isNext {
            // Until then, a power loss may bring back the database that the other file is for.
            try place.disk.synchronizeDirectory(directory(of: database.path))
            try place.disk.rename(place.next.path, to: place.path)
        }
        for path in [place.next.path, place.unfinished, place.next.unfinished] where place.disk.exists(path) {
            try place.disk.remove(path)
        }
        if origin == .stored, let contents {
            // The previous process may have ended before the file's name was durable.
            try place.synchronizeName()
            journal = (try? place.disk.open(place.path, .write)).map {
                ChecksumJournal($0, piece: place.sizes.piece, end: contents.end, chain: contents.chain)
            }
            return
        }
        try place.beforeRenewal?(origin)
        table = try ChecksumTable(of: database, meta)
        try store(meta, after: meta, synchronizes: true)
    }

    var hasFile: Bool { journal != nil }

    func setOwner(_ owner: UInt64) { place.owner = owner }

    var hasLostFile: Bool { (try? journal?.file.isNamed(place.path, on: place.disk)) == false }

    /// Notes pages on their way into the database.
    func note(_ pages: UnsafeRawBufferPointer, at offset: Int) { changed.append(table.note(pages, at: offset)) }

    /// An even number below 2²⁰ that follows from the pages written since the last commit. Checksums name their state by its meta
    /// page, so files of one shape with other contents must not have the same: each would be taken for the other, damaged.
    var skippedTransactions: UInt64 {
        let sum = changed.reduce(UInt32(0)) { CRC32C.update($0, UnsafeRawBufferPointer(table.bytes(of: $1))) }
        return UInt64(sum & 0xf_fffe)
    }

    /// Stores the checksums of `state`, whose meta page is written next.
    func store(_ state: Meta, after before: Meta, synchronizes: Bool) throws(DiskError) {
        defer { changed.removeAll(keepingCapacity: true) }
        table.extend(to: Int(state.pageCount) * state.pageSize / SectorChecksum.size)
        states = (state, before)
        guard commitsUntilAttempt == 0 else { return commitsUntilAttempt -= 1 }
        try attempt { () throws(DiskError) in
            guard let end = journal?.end else { return try rewrite() }
            if successor != nil || end > 2 * 4 * table.count + place.sizes.slack {
                // Each commit does a part, since writes wait for a long one. The parts outrun the database's growth.
                if try continueRewrite(by: changed.reduce(place.sizes.piece / 4) { $0 + $1.count }) { return }
            }
            try journal?.append(changed, of: table, state: state, before: before, owner: place.owner)
            if synchronizes { try journal?.file.synchronize() }
        }
    }

    func synchronize() throws(DiskError) { try attempt { () throws(DiskError) in try journal?.file.synchronize() } }

    /// Writes the file again if a failure has removed it.
    func storeIfMissing() {
        guard !hasFile else { return }
        commitsUntilAttempt = 0
        try? attempt(rewrite)
    }

    private func rewrite() throws(DiskError) {
        abandonRewrite()
        _ = try continueRewrite(by: table.count)
    }

    /// Brings the successor up to date and adds so many `sectors`. Returns whether it was complete then, and has replaced the journal.
    private func continueRewrite(by sectors: Int) throws(DiskError) -> Bool {
        if successor == nil {
            let file = try place.disk.open(place.unfinished, .create)
            try file.truncate(to: 0)
            successor = (ChecksumJournal(file, piece: place.sizes.piece), 0)
        }
        let done = successor?.sectors ?? 0
        let added = done..<min(done + sectors, table.count)
        try successor?.journal.append(
            changed.filter { $0.lowerBound < done } + [added], of: table, state: states.newest, before: states.before,
            owner: place.owner)
        try successor?.journal.file.synchronize()
        successor?.sectors = added.upperBound
        guard added.upperBound == table.count else { return false }
        try place.disk.rename(place.unfinished, to: place.path)
        try place.synchronizeName()
        journal?.file.close()
        journal = successor.take()?.journal
        return true
    }

    private func abandonRewrite() {
        guard let file = successor.take()?.journal.file else { return }
        if (try? file.isNamed(place.unfinished, on: place.disk)) == true { try? place.disk.remove(place.unfinished) }
        file.close()
    }

    /// A start without the file takes any damage for data, so a failure is first made up for by a new file. But a member
    /// whose disk is full can still commit into free pages, and must, to get its space back. So if that fails too, the file
    /// is removed, and the checksums in memory go on alone.
    private func attempt(_ body: () throws(DiskError) -> Void) throws(DiskError) {
        do {
            try body()
        } catch {
            if (try? rewrite()) != nil { return }
            commitsUntilAttempt = Self.commitsBetweenAttempts
            try discard()
        }
    }

    /// Removes the file.
    func discard() throws(DiskError) {
        close()
        for path in [place.path, place.unfinished] where place.disk.exists(path) { try place.disk.remove(path) }
        try place.synchronizeName()
    }

    /// Gives the file the name of `other`, whose database this one has replaced.
    func replace(_ other: DatabaseChecksums) throws(DiskError) {
        other.close()
        abandonRewrite()
        if journal != nil { try place.disk.rename(place.path, to: other.place.path) }
        place = other.place
        try place.synchronizeName()
    }

    func close() {
        abandonRewrite()
        journal?.file.close()
        journal = nil
    }
}

extension Database {
    /// Nil if the database was opened without a ``ChecksumFile``.
    package var checksumOrigin: ChecksumOrigin? { file.checksums?.origin }

    /// ``ChecksumFile/owner``, or the one that the stored checksums name.
    package var checksumOwner: UInt64? { file.checksums?.place.owner }

    /// The checksums name `owner` from the next commit on. For the writer.
    package func setChecksumOwner(_ owner: UInt64) { file.checksums?.setOwner(owner) }

    /// False while the checksums are in memory alone. For the writer.
    package var storesChecksums: Bool { file.checksums?.hasFile ?? true }

    /// Tries to end that. For the writer, between its transactions.
    package func storeMissingChecksums() { if !options.readOnly { file.checksums?.storeIfMissing() } }

    /// Whether another program has moved, removed or replaced the file of checksums. For the writer.
    package var hasLostChecksumFile: Bool { file.checksums?.hasLostFile ?? false }

    /// Whether the checksums were made from the file as it was found, so that they vouch for nothing before that.
    package var hasNewChecksums: Bool { !options.readOnly && checksumOrigin ?? .stored != .stored }
}
