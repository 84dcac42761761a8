/// Keeps keys, values and names from controlling the terminal that shows them.
package enum TerminalText {
    /// The bytes with control characters and invalid UTF-8 escaped. Tabs and line ends are kept.
    package static func escaped(_ text: some Collection<UInt8>) -> [UInt8] {
        let bytes = Array(text)
        var result: [UInt8] = []
        result.reserveCapacity(bytes.count)
        var place = 0
        while place < bytes.count {
            let byte = bytes[place]
            let endsLine = byte == 0x0A || (byte == 0x0D && bytes[(place + 1)...].first == 0x0A)
            let length = byte < 0x80 ? 1 : byte < 0xE0 ? 2 : byte < 0xF0 ? 3 : 4
            let piece = bytes[place...].prefix(length)
            if (0x20..<0x7F).contains(byte) || byte == 0x09 || endsLine {
                result.append(byte)
                place += 1
            } else if byte >= 0x20, let scalar = String(validating: piece, as: UTF8.self)?.unicodeScalars.first {
                // JSON may contain these controls unescaped, and stays valid with this form of escape.
                result += isControl(scalar) ? Array("\\u\(NumberText.hex(scalar.value, padded: 4))".utf8)[...] : piece
                place += length
            } else {
                result += "\\x\(NumberText.hex(byte, padded: 2))".utf8
                place += 1
            }
        }
        return result
    }

    /// Binary output, escaping only what starts a terminal command: ESC and C1 controls.
    package static func withoutCommands(_ bytes: [UInt8]) -> [UInt8] {
        bytes.indices.flatMap { place in
            let isC1 = bytes[place] == 0xC2 && (0x80...0x9F).contains(bytes[(place + 1)...].first ?? 0x80)
            return bytes[place] == 0x1B || isC1 ? escaped([bytes[place]]) : [bytes[place]]
        }
    }

    /// Whether the text can be shown as it is, on one line.
    package static func isPlain(_ text: String) -> Bool {
        String(validating: RawText.bytes(text), as: UTF8.self)?.unicodeScalars.contains(where: isControl) == false
    }

    private static func isControl(_ scalar: Unicode.Scalar) -> Bool {
        scalar.value < 0x20 || (0x7F...0x9F).contains(scalar.value)
    }
}
