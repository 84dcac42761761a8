/// Sums keys that come in key order into a bounded page of rows.
package struct UsageTally {
    package private(set) var rows: [UsageRow] = []
    private let grouping: Grouping
    private let rowLimit: Int
    private var nameBytesLeft: Int

    /// A page has at least one row, and no more once it has `rows` of them or their names take `nameBytes`.
    package init(_ grouping: Grouping, rows: Int, nameBytes: Int) {
        (self.grouping, rowLimit, nameBytesLeft) = (grouping, rows, nameBytes)
    }

    /// Returns false, and adds nothing, if the key needs a row for which the page has no room.
    package mutating func add(_ key: UnsafeRawBufferPointer, _ usage: Usage) -> Bool {
        if let last = rows.indices.last {
            if Self.holds(rows[last], key) {
                rows[last].usage += usage
                return true
            }
            guard rows.count < rowLimit, nameBytesLeft > 0 else { return false }
        }
        let row = grouping.row(of: key, usage)
        nameBytesLeft -= row.name.count
        rows.append(row)
        return true
    }

    private static func holds(_ row: UsageRow, _ key: UnsafeRawBufferPointer) -> Bool {
        guard row.isFolder ? key.count >= row.name.count : key.count == row.name.count else { return false }
        return row.name.withUnsafeBytes { name in
            // Neighbours differ near the end, if at all.
            var index = name.count
            while index > 0, name[index - 1] == key[index - 1] { index -= 1 }
            return index == 0
        }
    }
}
