import EtcdBackup
import EtcdBackupStorage
import EtcdCommandLine
import EtcdDisk
import EtcdGoText
import Glibc
import Synchronization

/// `etcdutl backup`, for what members write with `--backup-url`.
enum BackupCommands {
    static let keyFile = Flag("key-file", nil, "", "file with the key of an encrypted backup")
    static let line = Flag("line", nil, 0, "line of history, as `backup list` numbers them")
    private static let maximumAge = Flag(
        "max-age", nil, "", "fail if the newest change in the backup is older, such as 1h")
    private static let scratch = Flag("scratch-dir", nil, ".", "directory with room for two copies of the database")

    static let command = Command(
        "backup", "Lists, verifies, restores and deletes a continuous backup",
        commands: [list, verify, RestoreBackup.command, delete])

    static func archive(_ invocation: Invocation) throws -> BackupArchive {
        try BackupArchive(url: invocation.arguments[0], keyFile: invocation[keyFile], access: .read)
    }

    /// For work that takes long, and must not be lost to a store that fails for a while.
    static func patientArchive(_ invocation: Invocation) throws -> BackupArchive {
        try archive(invocation).patient { complain("warning: \($0)") }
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
        let rows = catalog.lines.map { Row($0, in: catalog) }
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

        init(_ contents: LineContents, in catalog: BackupCatalog) {
            self.contents = contents
            let opening = contents.line.opening
            if let earlier = catalog.predecessor(of: contents) {
                let (number, gap) = (
                    earlier.line.number, (contents.span?.from ?? opening.end).index > earlier.end.index
                )
                note = gap ? "after a gap: line \(number) ends at \(earlier.end)" : "continues line \(number)"
            } else if let fork = opening.parent,
                let source = catalog.lines.first(where: { $0.line.opening.lineID == fork.lineID }),
                source.line.opening.clusterID != opening.clusterID
            {
                note = "restored from line \(source.line.number) at index \(fork.index)"
            } else {
                note =
                    catalog.lines.last { $0.line.number < contents.line.number }.map {
                        "another history than line \($0.line.number)"
                    } ?? ""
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
                moment.map { [GoTime.text($0.time), "\($0.revision)"] } ?? [
                    "", "",
                ]
            }
            return ["\(contents.line.number)", cluster] + ends + [
                "\(contents.bases.count)", "\(contents.files.sizes.count)", NumberText.size(size), note,
            ]
        }

        var json: String {
            let counts = [
                ("line", "\(contents.line.number)"), ("cluster", JSONString.quoted(cluster)),
                ("bases", "\(contents.bases.count)"), ("files", "\(contents.files.sizes.count)"), ("size", "\(size)"),
                ("note", JSONString.quoted(note)),
            ]
            return object(counts + fields("from", contents.span?.from) + fields("to", contents.span?.to))
        }
    }

    // MARK: Verify

    private static let verify = Command(
        "verify", "<URL>", "Restores everything in a backup, and compares it with what the cluster recorded",
        flags: [keyFile.definition, line.definition, scratch.definition, maximumAge.definition]
    ) { invocation in
        let archive = try patientArchive(invocation)
        let isJSON = invocation[Utility.form] == "json"
        let limit = try oldestAllowed(invocation)
        try await interruptibly(archive) { check in
            let catalog = try BackupCatalog(archive)
            let last = try catalog.line(
                for: .newest, number: invocation[line] != 0 ? invocation[line] : catalog.lines.last?.line.number)
            let disk = POSIXDisk(synchronizes: false)
            let directory = "\(invocation[scratch])/etcd-verify-\(NumberText.hex(UInt32.random(in: 0 ... .max)))"
            try disk.createDirectory(directory)
            defer { try? disk.remove(directory) }
            var verdicts: [Verdict] = []
            for contents in invocation[line] != 0 ? [last] : catalog.lines {
                var progress = ProgressLine { "line \(contents.line.number): \($0) entries" }
                defer { progress.finish() }
                let result = try BackupVerification(contents, in: archive, directory: directory, on: disk) {
                    try check()
                    progress.update($0, of: nil)
                }
                progress.finish()
                let verdict = Verdict(result, contents, isLast: contents.line == last.line, oldest: limit)
                if !isJSON { StandardOutput.write(verdict.text) }
                verdicts.append(verdict)
            }
            if isJSON { StandardOutput.write("[\(verdicts.map(\.json).joined(separator: ","))]\n") }
            let problems = verdicts.reduce(0) { $0 + $1.problems.count }
            guard problems == 0 else { throw CommandFailure(.error, "the backup has \(problems) problems") }
        }
    }.with {
        $0.argumentCount = 1
        $0.details = """
            Replays each line from its oldest base. Every write is compared with the checksum that the cluster recorded, and the state
            at each later base with that base: keys, history, leases, users and roles. Exits with 1 if anything is missing or differs.
            """
    }

    /// The time by `--max-age` before which the backup must not end.
    private static func oldestAllowed(_ invocation: Invocation) throws(CommandFailure) -> Int64? {
        guard invocation.has(maximumAge) else { return nil }
        guard let age = GoDuration.nanoseconds(invocation[maximumAge]), age > 0 else {
            throw CommandFailure(.badArguments, "--max-age needs a duration, such as 1h")
        }
        var now = timespec()
        clock_gettime(CLOCK_REALTIME, &now)
        return Int64(now.tv_sec) * 1_000_000_000 + Int64(now.tv_nsec) - age
    }

    /// What was found in one line.
    private struct Verdict {
        let number: Int
        let result: BackupVerification
        private(set) var problems: [String]

        init(_ result: BackupVerification, _ contents: LineContents, isLast: Bool, oldest: Int64?) {
            (number, self.result, problems) = (contents.line.number, result, result.problems.map(\.description))
            // An earlier line may have been given up before its base was saved.
            guard isLast else { return }
            if result.end == nil, problems.isEmpty { problems = ["there is nothing to restore"] }
            if let oldest, let end = result.end, end.time < oldest {
                problems.append("its newest change is older than --max-age")
            }
        }

        var text: String {
            let summary = result.end.map { end in
                "\(result.problems.isEmpty ? "intact up to" : "the replay ended at") \(end); bases: \(result.bases), "
                    + "entries: \(result.entries), writes compared: \(result.comparedWrites)"
            }
            return (problems + [summary ?? "has no usable base"]).map { "line \(number): \($0)\n" }.joined()
        }

        var json: String {
            let list = problems.map { JSONString.quoted($0) }.joined(separator: ",")
            let counts = [
                ("line", "\(number)"), ("bases", "\(result.bases)"), ("entries", "\(result.entries)"),
                ("comparedWrites", "\(result.comparedWrites)"),
            ]
            return object(counts + fields("to", result.end) + [("problems", "[\(list)]")])
        }
    }

    private static func fields(_ name: String, _ moment: Moment?) -> [(String, String)] {
        guard let moment else { return [] }
        return [
            (name + "Revision", "\(moment.revision)"), (name + "Index", "\(moment.index)"),
            (name + "Time", JSONString.quoted(GoTime.text(moment.time))),
        ]
    }

    private static func object(_ fields: [(String, String)]) -> String {
        "{" + fields.map { "\"\($0)\":\($1)" }.joined(separator: ",") + "}"
    }

    // MARK: Delete

    private static let delete = Command(
        "delete", "<URL> --line N", "Deletes a line of history", flags: [keyFile.definition, line.definition]
    ) { invocation in
        guard invocation.has(line) else { throw CommandFailure(.badArguments, "name the line to delete with --line") }
        // A mistyped directory must not be created.
        let catalog = try BackupCatalog(archive(invocation))
        let contents = try catalog.line(for: .newest, number: invocation[line])
        guard catalog.lines.contains(where: { $0.line != contents.line && $0.span != nil }) else {
            throw CommandFailure(
                .error, "no other line can be restored, so this one is kept; if others are encrypted, give --key-file")
        }
        let writable = try BackupArchive(url: invocation.arguments[0], keyFile: "", access: .write)
        _ = try writable.remove(contents.line.number)
        StandardOutput.write("deleted: \(contents.summary)\n")
    }.with {
        $0.argumentCount = 1
        $0.details = """
            Deletes a line, such as that of a restore drill, or of a cluster that was replaced by a restored one. Those never expire by
            themselves. A cluster that still writes to the line begins a new one.
            """
    }
}
