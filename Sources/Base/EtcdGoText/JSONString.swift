/// JSON strings as Go's `encoding/json` reads and writes them.
package enum JSONString {
    /// Go writes invalid UTF-8 as `\ufffd`. A replacement character that was in the text looks the same here.
    private static let escaping = JSONEscaping(
        short: ["\"", "\\", "\u{8}", "\u{c}", "\n", "\r", "\t"],
        numeric: ["<", ">", "&", "\u{2028}", "\u{2029}", "\u{fffd}"])

    /// `text` in quotes. Characters that a browser could take for markup are escaped too.
    package static func quoted(_ text: String) -> String { "\"\(escaping.escaped(text))\"" }

    /// Appends `text`, which is meant to be UTF-8, as ``quoted(_:)`` writes it; invalid UTF-8 becomes U+FFFD.
    package static func append(_ text: UnsafeRawBufferPointer, to json: inout [UInt8]) {
        json.append(UInt8(ascii: "\""))
        if text.allSatisfy(escaping.isPlain) {
            json.append(contentsOf: text)
        } else {
            json.append(contentsOf: escaping.escaped(String(decoding: text, as: UTF8.self)).utf8)
        }
        json.append(UInt8(ascii: "\""))
    }

    /// The text between the quotes of a valid JSON string. Lone surrogates and invalid UTF-8 become U+FFFD.
    package static func unescape(_ raw: ArraySlice<UInt8>) -> [UInt8] {
        guard raw.contains(where: { $0 == UInt8(ascii: "\\") || $0 >= 0x80 }) else { return Array(raw) }
        var tokens = JSONTokens([UInt8(ascii: "\"")] + raw + [UInt8(ascii: "\"")])
        return Array(String(decoding: (try? tokens.string()) ?? [], as: UTF8.self).utf8)
    }
}
