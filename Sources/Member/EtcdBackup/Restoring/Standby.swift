import EtcdDisk
import EtcdObjectStore

/// A database that follows a backup, in a folder of its own. After a crash it goes on where it was.
package final class Standby {
    /// The header of the base that the database began as, with the moment that it has reached.
    package private(set) var origin: BackupHeader?
    package private(set) var replay: Replay?
    /// The highest revision seen in any line.
    package private(set) var highestRevision: Int64 = 0
    /// It may throw to end the work in progress.
    package var progress: (_ done: Int, _ total: Int) throws -> Void = { _, _ in }
    package var database: String { directory + "/" + Self.fileName(origin) }

    private let archive: BackupArchive
    private let directory: String
    private let disk: any Disk
    private let number: Int?
    private var following: (line: BackupLine, walk: LogWalk)?

    /// `line` keeps it to one line; otherwise it moves to each that supersedes its own.
    package init(_ archive: BackupArchive, line: Int?, directory: String, on disk: any Disk) throws {
        (self.archive, number, self.directory, self.disk) = (archive, line, directory, disk)
        guard Self.exists(in: directory, on: disk) else { return }
        let file = try disk.open(directory + "/origin", .read)
        defer { file.close() }
        let header = try BackupFileReader(ArraySource(file.read(at: 0, count: 4096)), name: file.path).header
        origin = header
        replay = try Replay(database, on: disk, info: header)
    }

    package static func exists(in directory: String, on disk: any Disk) -> Bool { disk.exists(directory + "/origin") }

    package var lineNumber: Int { origin.flatMap { BackupLine.number(of: $0.name) } ?? 0 }

    /// Each base has a file of its own, so that the origin and the database change in one rename.
    private static func fileName(_ origin: BackupHeader?) -> String {
        "db-\(origin?.lineID ?? 0)-\(origin?.first ?? 0)"
    }

    /// Applies what has been added since. Without `surveys` it only asks for the next log file, which is cheap but finds neither a new
    /// line nor entries that were merged meanwhile.
    package func catchUp(surveys: Bool) throws {
        if !surveys, following != nil { return try takeNextFiles() }
        var restoration = try BackupRestoration(archive, target: .newest, line: number)
        restoration.progress = progress
        highestRevision = max(highestRevision, restoration.catalog.highestRevision)
        let contents = restoration.contents
        if let replay, let origin, contents.line.opening.lineID != origin.lineID,
            contents.end.end.revision < replay.moment.revision
        {
            throw BackupError.refused(
                "\(contents.summary), which is behind this standby at \(replay.moment); to follow it, begin in an empty directory"
            )
        }
        if let replay, contents.line.opening.lineID == origin?.lineID {
            if following == nil {
                following = (contents.line, LogWalk(archive, contents.line, after: replay.moment.index))
            }
            do {
                return try take(contents.files)
            } catch let error as BackupError {
                // A later base leads past entries that have expired or are damaged.
                guard contents.bases.last?.end.index ?? 0 > replay.moment.index else { throw error }
            }
        }
        try begin(restoration)
    }

    private func begin(_ restoration: BackupRestoration) throws {
        let path = directory + "/next"
        defer { if disk.exists(path) { try? disk.remove(path) } }
        var header: BackupHeader
        do {
            let (replay, base) = try restoration.replay(to: path, on: disk)
            header = base
            (header.end, header.first) = (replay.moment, replay.moment.index + 1)
        }
        let old = origin == nil ? nil : database
        try disk.rename(path, to: directory + "/" + Self.fileName(header))
        try disk.synchronizeDirectory(directory)
        try save(header)
        (replay, following) = (nil, nil)
        if let old, old != database { try disk.remove(old) }
        replay = try Replay(database, on: disk, info: header)
        let line = restoration.contents.line
        following = (line, LogWalk(archive, line, after: header.end.index))
    }

    private func takeNextFiles() throws {
        while let (line, walk) = following {
            let files = try archive.list(line.number, part: "log/", after: line.name(of: .log(first: walk.index))).files
            guard !files.sizes.isEmpty else { return }
            try take(files)
            if following?.walk.index == walk.index { return }
        }
    }

    private func take(_ files: LineFiles) throws {
        guard let replay, var walk = following?.walk else { return }
        defer { following?.walk = walk }
        var isInEntry = false
        let outcome = Result {
            try walk.run(files) { record in
                if record.index % 256 == 0 { try progress(0, 0) }
                isInEntry = true
                try replay.apply(record)
                isInEntry = false
                return true
            }
        }
        if isInEntry, case .failure(let error) = outcome { throw StandbyFailure(description: "\(error)") }
        if var header = origin, header.end != replay.moment {
            try replay.commit()
            header.end = replay.moment
            try save(header)
        }
        _ = try outcome.get()
    }

    private func save(_ header: BackupHeader) throws {
        let path = directory + "/origin"
        var frames = FrameWriter()
        let file = try disk.open(path + ".tmp", .create)
        defer { file.close() }
        try file.truncate(to: 0)
        try file.write(frames.frame(header.encoded), at: 0)
        try file.synchronize()
        try disk.rename(path + ".tmp", to: path)
        try disk.synchronizeDirectory(directory)
        origin = header
    }

    /// Closes the database.
    package func close() { (replay, following) = (nil, nil) }
}

/// An entry could not be applied. The standby must not be used further; its file has the state of its last commit.
package struct StandbyFailure: Error, CustomStringConvertible {
    package var description: String
}
