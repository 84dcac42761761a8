import EtcdDisk
import EtcdObjectStore

/// Replays a whole line from its oldest base. Each write is compared with the checksum that the cluster recorded for it, and the
/// state at each later base with that base.
package struct BackupVerification {
    /// The line's expiry has passed the entry at which the replay was.
    private struct Overtaken: Error {}

    package private(set) var problems: [BackupError] = []
    package private(set) var bases = 0
    package private(set) var entries = 0
    package private(set) var comparedWrites = 0
    /// Where the replay ended.
    package private(set) var end: Moment?
    /// Whether the whole line has expired meanwhile, so that there is nothing to say about it.
    package private(set) var hasExpired = false

    private init() {}

    /// Verifies `contents` with two database files in `directory`. `progress` gets the entries replayed so far, and may throw.
    package init(
        _ contents: LineContents, in archive: BackupArchive, directory: String, on disk: any Disk,
        progress: (Int) throws -> Void = { _ in }
    ) throws {
        var remaining: LineContents? = contents
        // The replay begins with the files that expire next. Each attempt begins at a later base than the last.
        while let contents = remaining {
            var attempt = Self()
            do {
                try attempt.replay(contents, in: archive, directory: directory, on: disk, progress: progress)
                self = attempt
                return
            } catch is Overtaken {
                remaining = try BackupCatalog.contents(of: contents.line.number, archive)
                // An expiry records its start before it removes what leads there.
                if let start = remaining?.startingBase { remaining?.bases.removeFirst(start) }
            }
        }
        hasExpired = true
    }

    private mutating func replay(
        _ contents: LineContents, in archive: BackupArchive, directory: String, on disk: any Disk,
        progress: (Int) throws -> Void
    ) throws {
        problems = contents.problems
        let line = contents.line
        func checkNotExpired(_ index: UInt64) throws {
            let files = try archive.files(of: line)
            let start = files.starts.last ?? 0
            let hasLaterStart = start != contents.files.starts.last || contents.startingBase != nil
            if files.hasExpired || start > index && hasLaterStart { throw Overtaken() }
        }
        // No replay needs these, but a member that continues or merges them does.
        for span in contents.files.merged + contents.files.logs where span.last <= contents.bases.first?.end.index ?? 0
        {
            do {
                _ = try archive.check(span.file, of: line)
            } catch let error as BackupError {
                if case .damaged = error { problems.append(error) }
            }
        }
        var current: (replay: Replay, walk: LogWalk, path: String)?
        for base in contents.bases.map(Optional.some) + [nil] {
            if var running = current.take() {
                let from = running.walk.index
                let isWhole = try noting(unless: { try checkNotExpired(from) }) { verification in
                    let last = base?.end.index ?? .max
                    _ = try running.walk.run(archive.files(of: line), through: last) { record in
                        try running.replay.apply(record)
                        verification.entries += 1
                        if record.effect != nil { verification.comparedWrites += 1 }
                        if record.isMilestone { try progress(verification.entries) }
                        return true
                    }
                }
                end = running.replay.moment
                if isWhole { current = running }
                for bypassed in running.walk.bypassed where !problems.contains(bypassed) { problems.append(bypassed) }
            }
            guard let base else { break }
            let path = directory + (current?.path.hasSuffix("1") == true ? "/db2" : "/db1")
            _ = try noting(unless: { try checkNotExpired(base.end.index) }) { verification in
                try Replay.download(base, of: line, from: archive, to: path, on: disk) { _ in
                    try progress(verification.entries)
                }
                let saved = try Replay(base: base, of: line, at: path, on: disk)
                verification.bases += 1
                let differences = try current?.replay.differences(from: saved) ?? []
                let walk =
                    current.flatMap { $0.walk.index == base.end.index ? $0.walk : nil }
                    ?? LogWalk(archive, line, after: base.end.index)
                current = (saved, walk, path)
                guard differences.isEmpty else {
                    let name = line.name(of: .database(.init(base.end)))
                    throw BackupError.diverged(
                        index: base.end.index, reason: "\(name) has other \(differences.joined(separator: ", "))")
                }
            }
        }
    }

    /// Returns whether `body` met no problem. `excuse` is called at a failure, and throws if it knows a harmless cause.
    private mutating func noting(unless excuse: () throws -> Void, _ body: (inout Self) throws -> Void) throws -> Bool {
        do {
            try body(&self)
            return true
        } catch let error as BackupError {
            try excuse()
            if !problems.contains(error) { problems.append(error) }
            return false
        } catch let error as ObjectStoreError where error.kind == .permanent {
            // A file was removed while it was read.
            try excuse()
            throw error
        }
    }
}

extension LineContents {
    /// The position of the base at the recorded start.
    fileprivate var startingBase: Int? { bases.firstIndex { $0.end.index == files.starts.last } }
}
