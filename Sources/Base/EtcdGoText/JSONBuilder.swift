/// JSON that is being written, byte for byte as Go's encoder writes it.
package struct JSONBuilder {
    /// As Go before 1.22, which has no `\b` and `\f`. Lines end at U+2028 and U+2029 in JavaScript.
    private static let escaping = JSONEscaping(
        short: ["\"", "\\", "\n", "\r", "\t"], numeric: ["<", ">", "&", "\u{2028}", "\u{2029}"])

    package private(set) var bytes: [UInt8] = []
    private var needsComma = false

    package init() {}

    /// What was written since the last call.
    package mutating func take() -> [UInt8] {
        defer { bytes = [] }
        return bytes
    }

    /// Begins an object, as the value of the last name, or in a list.
    package mutating func beginObject() {
        separate()
        bytes.append(UInt8(ascii: "{"))
        needsComma = false
    }

    package mutating func endObject() {
        bytes.append(UInt8(ascii: "}"))
        needsComma = true
    }

    /// Ends the line after a complete value.
    package mutating func endLine() { bytes.append(UInt8(ascii: "\n")) }

    package mutating func beginList() {
        separate()
        bytes.append(UInt8(ascii: "["))
        needsComma = false
    }

    package mutating func endList() {
        bytes.append(UInt8(ascii: "]"))
        needsComma = true
    }

    /// Names the next value.
    package mutating func name(_ name: String) { self.name(Array(name.utf8)) }

    package mutating func name(_ name: [UInt8]) {
        string(name)
        bytes.append(UInt8(ascii: ":"))
        needsComma = false
    }

    package mutating func number(_ value: UInt64) { literal("\(value)") }

    /// Writes a value that is JSON already.
    package mutating func json(_ value: [UInt8]) {
        separate()
        bytes += value
        needsComma = true
    }

    package mutating func literal(_ text: String) {
        separate()
        bytes.append(contentsOf: text.utf8)
        needsComma = true
    }

    package mutating func string(_ text: String) { string(Array(text.utf8)) }

    /// Writes a string of any bytes; those that are not UTF-8 become U+FFFD.
    package mutating func string(_ value: [UInt8]) {
        separate()
        bytes.append(UInt8(ascii: "\""))
        value.withUnsafeBytes { Self.escaping.append($0, to: &bytes) }
        bytes.append(UInt8(ascii: "\""))
        needsComma = true
    }

    private mutating func separate() {
        if needsComma { bytes.append(UInt8(ascii: ",")) }
    }
}
