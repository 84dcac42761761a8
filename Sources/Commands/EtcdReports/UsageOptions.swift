import EtcdCommandLine
import EtcdUsage

/// What `etcdctl du` and `etcdutl du` share: their flags and their output.
package struct UsageOptions: Sendable {
    private static let depthFlag = Flag("depth", nil, 1, "how many levels below the prefix a row is")
    private static let limitFlag = Flag("limit", nil, 100, "how many rows to show; 0 means all")
    private static let sortFlag = Flag(
        "sort-by", nil, "size", "what to sort by: size (live and history bytes), keys, live or history",
        choices: UsageReport.Measure.allCases.map(\.rawValue))
    private static let separatorFlag = Flag("separator", nil, "/", "the byte that ends a level of a key")

    package static let flags = [
        depthFlag.definition, limitFlag.definition, sortFlag.definition, separatorFlag.definition,
    ]
    package static let details = """
        LIVE is the stored size of the current keys and values. HISTORY is that of the REVISIONS that a compaction would
        drop: older versions and deletions.
        """

    package let prefix: [UInt8]
    package let grouping: Grouping
    package let count: Int
    package let measure: UsageReport.Measure
    private let form: String

    package init(_ invocation: Invocation, prefix: String, form: String) throws(CommandFailure) {
        let separator = RawText.bytes(invocation[Self.separatorFlag])
        guard separator.count == 1 else { throw CommandFailure(.badArguments, "--separator must be one byte") }
        guard invocation[Self.depthFlag] >= 1 else { throw CommandFailure(.badArguments, "--depth must be at least 1") }
        guard invocation[Self.limitFlag] >= 0 else { throw CommandFailure(.badArguments, "--limit cannot be negative") }
        guard let measure = UsageReport.Measure(rawValue: invocation[Self.sortFlag]) else {
            throw CommandFailure(.badArguments, "--sort-by must be size, keys, live or history")
        }
        guard ["simple", "table", "json"].contains(form) else {
            throw CommandFailure(.badFeature, "\(form) not supported as output format")
        }
        (self.prefix, self.measure, self.form) = (RawText.bytes(prefix), measure, form)
        grouping = Grouping(under: self.prefix, depth: invocation[Self.depthFlag], separator: separator[0])
        count = invocation[Self.limitFlag] == 0 ? .max : invocation[Self.limitFlag]
    }

    package func show(_ report: UsageReport) {
        if form == "json" { return showJSON(report) }
        func cells(_ usage: Usage, _ name: String) -> [String] {
            let history = report.hasHistory ? ["\(usage.revisions)", NumberText.size(usage.historyBytes)] : ["-", "-"]
            return ["\(usage.keys)", NumberText.size(usage.liveBytes)] + history + [name]
        }
        var rows = report.rows.map { cells($0.usage, KeyText.shown($0.name)) }
        if report.rowCount > rows.count { rows.append(cells(report.others, "(\(report.rowCount - rows.count) more)")) }
        rows.append(cells(report.total, "(total at revision \(report.revision))"))
        let headings = ["keys", "live", "revisions", "history", "prefix"]
        StandardOutput.write(form == "table" ? Table(headings, rows).drawn : KeyText.columns(headings, rows))
    }

    private func showJSON(_ report: UsageReport) {
        func members(_ usage: Usage) -> String {
            "\"keys\":\(usage.keys),\"live_bytes\":\(usage.liveBytes)"
                + (report.hasHistory ? ",\"revisions\":\(usage.revisions),\"history_bytes\":\(usage.historyBytes)" : "")
        }
        StandardOutput.write(
            "{\"revision\":\(report.revision),\"total\":{\(members(report.total))},\"row_count\":\(report.rowCount),\"rows\":["
        )
        for (index, row) in report.rows.enumerated() {
            let name = KeyText.member(row.isFolder ? "prefix" : "key", row.name)
            StandardOutput.write("\(index > 0 ? "," : ""){\(name),\(members(row.usage))}")
        }
        StandardOutput.write("]}\n")
    }
}
