import EtcdBackup
import EtcdBackupStorage
import EtcdCommandLine
import EtcdDisk
import EtcdGoText
import Synchronization

/// `etcdutl backup`, for what members write with `--backup-url`.
enum BackupCommands {
    static let keyFile = Flag("key-file", nil, "", "file with the key of an encrypted backup")
    static let line = Flag("line", nil, 0, "line of history, as `backup list` numbers them")
    private static let scratch = Flag("scratch-dir", nil, ".", "directory with room for two copies of the database")

    static let command = Command(
        "backup", "Lists, verifies and restores a continuous backup", commands: [list, verify, RestoreBackup.command])

    static func archive(_ invocation: Invocation) throws -> BackupArchive {
        try BackupArchive(url: invocation.arguments[0], keyFile: invocation[keyFile], access: .read)
    }

    /// Runs `body`, which calls `check` now and then. After a signal, that and all calls to the store throw, so that it can clean up.
    static func interruptibly(_ archive: BackupArchive, _ body: (_ check: @escaping () throws -> Void) throws -> Void)
        async throws
    {
        let interruption = Interruption()
        try await Signals.trapping {
            interruption.hasCome.store(true, ordering: .relaxed)
            archive.store.cancel()
        } during: {
            do {
                try body(interruption.check)
            } catch {
                try interruption.check()
                throw error
            }
        }
    }

    private final class Interruption: Sendable {
        let hasCome = Atomic(false)

        func check() throws {
            if hasCome.load(ordering: .relaxed) { throw CommandFailure(.interrupted, "interrupted") }
        }
    }

    // MARK: List

    private static let list = Command(
        "list", "<URL>", "Shows the moments that can be restored", flags: [keyFile.definition]
    ) { invocation in
        let catalog = try BackupCatalog(archive(invocation))
        guard !catalog.lines.isEmpty else { throw CommandFailure(.error, "there is no backup at this URL") }
        let rows = catalog.lines.enumerated().map { Row($1, after: catalog.lines[..<$0].last) }
        let table = Table(Row.headings, rows.map(\.cells))
        switch invocation[Utility.form] {
        case "simple": for row in rows { StandardOutput.write(row.sentence + "\n") }
        case "table": StandardOutput.write(table.drawn)
        case "json": StandardOutput.write("[\(rows.map(\.json).joined(separator: ","))]\n")
        default: throw CommandFailure(.badFeature, "unsupported output format")
        }
        for problem in catalog.lines.flatMap(\.problems) { complain("warning: \(problem)") }
        if catalog.lines.allSatisfy(\.isUnreadable) { throw CommandFailure(.error, "the backup cannot be read") }
    }.with {
        $0.argumentCount = 1
        $0.details = """
            Shows the lines of history at a URL, and the first and last moment of each. It reads only the files' names and a few
            headers; `backup verify` reads everything.
            """
    }

    private struct Row {
        static let headings = [
            "line", "cluster", "from", "revision", "to", "revision", "bases", "files", "size", "note",
        ]

        let contents: LineContents
        let note: String

        init(_ contents: LineContents, after earlier: LineContents?) {
            self.contents = contents
            guard let earlier, let start = contents.span?.from, let end = earlier.span?.to else {
                note = ""
                return
            }
            let number = earlier.line.number
            note =
                if !contents.end.supersedes(earlier.end) {
                    "another history than line \(number)"
                } else if contents.line.opening.clusterID != earlier.line.opening.clusterID {
                    "a new cluster after line \(number)"
                } else {
                    "after a gap: line \(number) ends \(GoDuration.text(nanoseconds: (start.time &- end.time) / 1_000_000 * 1_000_000)) before"
                }
        }

        private var cluster: String { NumberText.hex(contents.line.opening.clusterID) }
        private var size: Int { contents.files.sizes.values.reduce(0, +) }

        var sentence: String {
            "\(contents.summary); bases: \(contents.bases.count), size: \(NumberText.size(size))"
                + (note.isEmpty ? "" : "; \(note)")
        }

        var cells: [String] {
            let ends = [contents.span?.from, contents.span?.to].flatMap { moment in
                moment.map { [GoTime.dateAndTime(seconds: $0.time / 1_000_000_000) + "Z", "\($0.revision)"] } ?? [
                    "", "",
                ]
            }
            return ["\(contents.line.number)", cluster] + ends + [
                "\(contents.bases.count)", "\(contents.files.sizes.count)", NumberText.size(size), note,
            ]
        }

        var json: String {
            var fields = [
                ("line", "\(contents.line.number)"), ("cluster", JSONString.quoted(cluster)),
                ("bases", "\(contents.bases.count)"), ("files", "\(contents.files.sizes.count)"), ("size", "\(size)"),
                ("note", JSONString.quoted(note)),
            ]
            for case (let name, let moment?) in [("from", contents.span?.from), ("to", contents.span?.to)] {
                fields.append((name + "Revision", "\(moment.revision)"))
                fields.append((name + "Index", "\(moment.index)"))
                fields.append((name + "Time", JSONString.quoted(GoTime.text(moment.time))))
            }
            return "{" + fields.map { "\"\($0)\":\($1)" }.joined(separator: ",") + "}"
        }
    }

    // MARK: Verify

    private static let verify = Command(
        "verify", "<URL>", "Restores everything in a backup, and compares it with what the cluster recorded",
        flags: [keyFile.definition, line.definition, scratch.definition]
    ) { invocation in
        let archive = try archive(invocation)
        try await interruptibly(archive) { check in
            let catalog = try BackupCatalog(archive)
            let last = try catalog.line(
                for: .newest, number: invocation[line] != 0 ? invocation[line] : catalog.lines.last?.line.number)
            let disk = POSIXDisk(synchronizes: false)
            let directory = "\(invocation[scratch])/etcd-verify-\(NumberText.hex(UInt32.random(in: 0 ... .max)))"
            try disk.createDirectory(directory)
            defer { try? disk.remove(directory) }
            var problems = 0
            for contents in invocation[line] != 0 ? [last] : catalog.lines {
                var progress = ProgressLine { "line \(contents.line.number): \($0) entries" }
                defer { progress.finish() }
                let result = try BackupVerification(contents, in: archive, directory: directory, on: disk) {
                    try check()
                    progress.update($0, of: nil)
                }
                progress.finish()
                problems += report(result, contents, isLast: contents.line == last.line)
            }
            guard problems == 0 else { throw CommandFailure(.error, "the backup has \(problems) problems") }
        }
    }.with {
        $0.argumentCount = 1
        $0.details = """
            Replays each line from its oldest base. Every write is compared with the checksum that the cluster recorded, and the state
            at each later base with that base: keys, history, leases, users and roles. Exits with 1 if anything is missing or differs.
            """
    }

    /// Returns the number of problems.
    private static func report(_ result: BackupVerification, _ contents: LineContents, isLast: Bool) -> Int {
        let name = "line \(contents.line.number)"
        for problem in result.problems { StandardOutput.write("\(name): \(problem)\n") }
        guard let end = result.end else {
            StandardOutput.write("\(name): has no usable base\n")
            // An earlier line may have been given up before its base was saved.
            return max(result.problems.count, isLast ? 1 : 0)
        }
        let verdict = result.problems.isEmpty ? "intact up to" : "the replay ended at"
        StandardOutput.write(
            "\(name): \(verdict) \(end); bases: \(result.bases), entries: \(result.entries), "
                + "writes compared: \(result.comparedWrites)\n")
        return result.problems.count
    }
}
