import EtcdBackup
import EtcdCommandLine
import EtcdGoText
import EtcdReports

/// `etcdutl backup changes`.
enum ListChanges {
    private static let around = Flag(
        "around", nil, "", "a time, such as 2026-03-01T14:03:00Z (default: the newest change)")
    private static let window = Flag("window", nil, Duration.seconds(60), "how far to look before and after that time")
    private static let prefix = Flag("prefix", nil, "", "show only what may write keys with this prefix")

    static let command = Command(
        "changes", "<URL>", "Lists the changes around a time, to find the moment to restore",
        flags: [around.definition, window.definition, prefix.definition, BackupCommands.keyFile.definition]
            + BackupOptions.ofTimeline
    ) { invocation in
        let form = invocation[Utility.form]
        guard ["simple", "json"].contains(form) else { throw CommandFailure(.badFeature, "unsupported output format") }
        guard invocation[window] >= .zero else { throw CommandFailure(.badArguments, "--window cannot be negative") }
        let given = invocation.has(around) ? try RestoreBackup.time(around, in: invocation) : nil
        let archive = try BackupCommands.retryingArchive(invocation)
        let catalog = try BackupCatalog(archive)
        let lines = try catalog.lines(numbered: BackupOptions.timeline(in: invocation))
        let (middle, reach) = (
            Int128(given ?? lines.map(\.end.end.time).max() ?? 0), invocation[window].attoseconds / 1_000_000_000
        )
        let times = Int64(clamping: middle - reach)...Int64(clamping: middle + reach)
        let wanted = invocation.has(prefix) ? RawText.bytes(invocation[prefix]) : nil
        var (count, problems) = (0, [BackupError]())
        for contents in lines {
            if let earlier = catalog.predecessor(of: contents)?.end, case let start = contents.end.start,
                start.revision > earlier.revision, earlier.time <= times.upperBound, start.time >= times.lowerBound
            {
                problems.append(.refused("the backup has a gap between \(earlier) and \(start)"))
            }
            problems += try archive.changes(in: contents, during: times) { change in
                guard wanted.map(change.mayWrite) ?? true else { return }
                count += 1
                StandardOutput.write(row(change, line: contents.line.number, isJSON: form == "json") + "\n")
            }
        }
        for problem in problems { complain("warning: \(problem)") }
        guard problems.isEmpty else { throw CommandFailure(.error, "changes may be missing from this list") }
        guard count == 0 else { return }
        complain(
            "the backup has no such change from \(GoTime.text(times.lowerBound)) to \(GoTime.text(times.upperBound))")
        for contents in lines { complain("  " + contents.summary) }
    }.with {
        $0.argumentCount = 1
        $0.details = """
            Lists writes, leases, compactions and changes of users in the order of the log, without values. To undo one, restore
            with --at-index and the index before its own. Of a transaction it shows the writes of both branches.
            """
    }

    private static func row(_ change: LoggedChange, line: Int, isJSON: Bool) -> String {
        let (time, index) = (GoTime.text(change.moment.time), change.moment.index)
        let revision = change.moment.revision > 0 ? "\(change.moment.revision)" : nil
        guard isJSON else {
            return "\(time) timeline \(line) index \(index) revision \(revision ?? "?"): \(change.text)"
        }
        return BackupCommands.object([
            ("line", "\(line)"), ("index", "\(index)"), ("revision", revision ?? "null"),
            ("time", JSONString.quoted(time)), ("change", JSONString.quoted(change.text)),
        ])
    }
}
