/// A framed table with centred headings and right-aligned cells.
package struct Table {
    let headings: [String]
    let rows: [[String]]

    package init(_ headings: [String], _ rows: [[String]]) {
        self.headings = headings
        self.rows = rows
    }

    /// One line per row, with comma-separated cells.
    package var lines: [String] { rows.map { $0.joined(separator: ", ") } }

    /// The rendered table.
    package var drawn: String {
        let headings = headings.map { $0.uppercased().replacing("_", with: " ") }
        let widths = headings.indices.map { column in
            ([headings] + rows).map { $0[column].count }.max() ?? 0
        }
        func rule(_ left: String, _ middle: String, _ right: String) -> String {
            left + widths.map { String(repeating: "─", count: $0 + 2) }.joined(separator: middle) + right
        }
        func row(_ cells: [String], _ padded: (String, Int) -> String) -> String {
            "│" + zip(cells, widths).map { " \(padded($0, $1)) " }.joined(separator: "│") + "│"
        }
        var lines = [rule("┌", "┬", "┐"), row(headings, Self.centred)]
        if !rows.isEmpty { lines.append(rule("├", "┼", "┤")) }
        lines += rows.map { row($0, Self.atRight) }
        lines.append(rule("└", "┴", "┘"))
        return lines.joined(separator: "\n") + "\n"
    }

    private static func atRight(_ text: String, _ width: Int) -> String {
        String(repeating: " ", count: width - text.count) + text
    }

    private static func centred(_ text: String, _ width: Int) -> String {
        let space = width - text.count
        return String(repeating: " ", count: space / 2) + text + String(repeating: " ", count: space - space / 2)
    }
}
