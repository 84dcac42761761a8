/// The largest rows under a prefix, and the sum of all.
package struct UsageReport: Hashable, Sendable {
    /// What makes a row large.
    package enum Measure: String, CaseIterable, Sendable {
        case size, keys, live, history

        func of(_ usage: Usage) -> Int {
            switch self {
            case .size: usage.bytes
            case .keys: usage.keys
            case .live: usage.liveBytes
            case .history: usage.historyBytes
            }
        }
    }

    /// Largest first; equal ones in key order.
    package var rows: [UsageRow] = []
    /// The sum of the rows that are left out.
    package var others = Usage()
    /// How many rows there are, with those left out.
    package var rowCount = 0
    package var revision = 0
    /// Whether the history was measured.
    package var hasHistory = true

    package var total: Usage { rows.reduce(others) { $0 + $1.usage } }
}

/// Makes a ``UsageReport`` from any number of rows in key order, in memory for twice the rows that it keeps.
package struct UsageRanking {
    private let count: Int
    private let measure: UsageReport.Measure
    private var report = UsageReport()
    /// The next page may add to the last row.
    private var open: UsageRow?
    /// A row must be larger than this to be among those kept.
    private var threshold = Int.min

    package init(keeping count: Int, by measure: UsageReport.Measure = .size) {
        (self.count, self.measure) = (max(count, 0), measure)
    }

    package mutating func add(_ rows: [UsageRow]) {
        for row in rows {
            if open?.name == row.name {
                open?.usage += row.usage
            } else {
                close()
                open = row
            }
        }
    }

    package mutating func finish(revision: Int) -> UsageReport {
        close()
        trim()
        report.revision = revision
        return report
    }

    private mutating func close() {
        guard let row = open.take() else { return }
        report.rowCount += 1
        guard measure.of(row.usage) > threshold else { return report.others += row.usage }
        report.rows.append(row)
        if report.rows.count / 2 > count { trim() }
    }

    private mutating func trim() {
        // The sort is stable, and later rows have later names.
        report.rows.sort { [measure] in measure.of($0.usage) > measure.of($1.usage) }
        guard report.rows.count > count else { return }
        for row in report.rows[count...] { report.others += row.usage }
        report.rows.removeSubrange(count...)
        threshold = report.rows.last.map { measure.of($0.usage) } ?? .max
    }
}
