import EtcdCommandLine
import EtcdGoText

/// Keys, values and names of any bytes, for people and for programs.
package enum KeyText {
    /// The bytes on one line: quoted if they are empty, not printable UTF-8, or could be taken for a quoted text.
    package static func shown(_ bytes: some Collection<UInt8>) -> String {
        let text = RawText.decode(bytes)
        let isPlain = !bytes.isEmpty && bytes.first != UInt8(ascii: "\"") && TerminalText.isPlain(text)
        return isPlain ? text : GoQuote.quoted(bytes)
    }

    /// A member of a JSON object: `"name":"text"`, or `"nameBase64":"…"` for what is not UTF-8 text.
    package static func member(_ name: String, _ bytes: some Collection<UInt8>) -> String {
        if let text = String(validating: bytes, as: UTF8.self), !text.unicodeScalars.contains("\u{FFFD}") {
            return "\"\(name)\":\(JSONString.quoted(text))"
        }
        return "\"\(name)Base64\":\"\(Base64.encode(Array(bytes)))\""
    }

    /// `,"lease":"…"` in hexadecimal, as `etcdctl lease` takes it; nothing without a lease.
    package static func leaseMember(_ lease: Int64) -> String {
        lease == 0 ? "" : ",\"lease\":\"\(NumberText.hex(UInt64(bitPattern: lease)))\""
    }

    /// Columns of figures, aligned at the right, and a last one of names, which may have any length.
    package static func columns(_ headings: [String], _ rows: [[String]]) -> String {
        let all = [headings.map { $0.uppercased() }] + rows
        let widths = headings.indices.dropLast().map { column in all.map { $0[column].count }.max() ?? 0 }
        return all.map { cells in
            let figures = zip(cells, widths).map { String(repeating: " ", count: $1 - $0.count) + $0 }
            return (figures + cells.suffix(1)).joined(separator: "  ") + "\n"
        }.joined()
    }
}
