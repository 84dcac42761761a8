import EtcdDataDirectory
import EtcdLineage

/// Reads the entries of a line in order, from whichever files have them, while a member may merge those.
package struct LogWalk {
    /// Listings that must show the same hole. One is not a snapshot of the store, so it can miss both a file and its replacement.
    private static let listings = 3

    /// The last entry that was passed on.
    package private(set) var index: UInt64
    /// Files that could not be used although others had their entries.
    package private(set) var bypassed: [BackupError] = []
    private let archive: BackupArchive
    private let line: BackupLine
    /// The line's running checksum at `index`, once a file has told it.
    private(set) var checksum: UInt32?
    /// The history that leads to `index`, as the files that were read tell it.
    private(set) var history: Lineage?

    package init(_ archive: BackupArchive, _ line: BackupLine, after index: UInt64) {
        (self.archive, self.line, self.index) = (archive, line, index)
    }

    /// Goes on from a standby's state at `index`. Its `origin` lags if it has crashed after a commit.
    init(_ archive: BackupArchive, _ line: BackupLine, after index: UInt64, origin: BackupHeader?) {
        self.init(archive, line, after: index)
        history = origin?.history
        if origin?.end.index == index { checksum = origin?.followedChecksum }
    }

    /// A line's ID does not vouch for its entries: a store may go back to an earlier state together with its cluster.
    func checkHistory(of header: BackupHeader) throws(BackupError) {
        guard let history, let other = header.history, history.contradicts(other) else { return }
        throw .refused(
            "timeline \(line.number) now has another history than was read from it; restore it to another directory")
    }

    /// Passes on the entries in `files` until `take` refuses one by returning false, or through `last`. Returns whether it got to
    /// the end of the files instead. A file for whose header `skips` is true is passed over unread.
    package mutating func run(
        _ listed: LineFiles, through last: UInt64 = .max, progress: (_ bytes: Int) -> Void = { _ in },
        skips: (BackupHeader) -> Bool = { _ in false }, _ take: (BackupRecord) throws -> Bool
    ) throws -> Bool {
        var files = listed
        var (merged, logs) = (files.merged[...], files.logs[...])
        var tried: Set<BackupFile> = []
        var (failure, listings): (BackupError?, Int) = (nil, 1)
        while index < last {
            let next = index + 1
            (merged, logs) = (merged.drop { $0.last < next }, logs.drop { $0.last < next })
            let candidates =
                merged.prefix { $0.first <= next }.filter { next <= $0.last }.sorted { $0.last > $1.last }
                + logs.prefix { $0.first <= next }
            guard let file = candidates.first(where: { !tried.contains($0.file) })?.file else {
                if failure == nil, files.reach < next { return true }
                guard listings < Self.listings else { throw failure ?? .missing(missingName(files)) }
                listings += 1
                files = try archive.files(of: line)
                (merged, logs) = (files.merged[...], files.logs[...])
                continue
            }
            tried.insert(file)
            do {
                let goesOn = try read(file, through: last, skips: skips, take)
                progress(files.sizes[file] ?? 0)
                if index >= next {
                    if case .damaged = failure, let failure { bypassed.append(failure) }
                    (failure, listings) = (nil, 1)
                }
                if !goesOn { return false }
            } catch let error as BackupError {
                switch error {
                case .missing: failure = failure ?? error
                case .damaged: failure = error
                default: throw error
                }
            }
        }
        return false
    }

    private func missingName(_ files: LineFiles) -> String {
        let next = (files.merged + files.logs).map(\.first).filter { $0 > index + 1 }.min()
        let entries = next.map { "entries \(index + 1) to \($0 - 1)" } ?? "the entries from \(index + 1) on"
        return "the file with \(entries), \(line.name(of: .log(first: index + 1))) or one that it was merged into,"
    }

    /// Returns whether the walk goes on.
    private mutating func read(
        _ file: BackupFile, through last: UInt64, skips: (BackupHeader) -> Bool, _ take: (BackupRecord) throws -> Bool
    ) throws
        -> Bool
    {
        let reader = try archive.open(file, of: line)
        guard reader.header.end.index > index else { return true }
        try checkHistory(of: reader.header)
        defer { history = reader.header.history?.at(index) ?? history }
        var running = reader.header.checksumBefore
        if reader.header.first == index + 1, checksum ?? running == running, skips(reader.header) {
            (index, checksum) = (reader.header.end.index, reader.header.checksum)
            return true
        }
        while let block = try reader.nextBlock() {
            let goesOn = try BackupRecord.forEach(in: block) { record, _ in
                let before = running
                running = record.checksum(after: running)
                guard record.index > index else { return true }
                guard record.index == index + 1, checksum ?? before == before else {
                    throw reader.damage("it does not follow entry \(index) of this timeline")
                }
                guard try take(record) else { return false }
                (index, checksum) = (record.index, running)
                return index < last
            }
            if !goesOn { return false }
        }
        return true
    }
}
