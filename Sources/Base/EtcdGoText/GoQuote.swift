/// Text in quotes as Go's `%q` writes it.
package enum GoQuote {
    package static func quoted(_ text: some Collection<UInt8>) -> String {
        var result = "\""
        var rest = Array(text)[...]
        while let first = rest.first {
            let length = first < 0x80 ? 1 : first < 0xE0 ? 2 : first < 0xF0 ? 3 : 4
            let scalars = String(validating: rest.prefix(length), as: UTF8.self)?.unicodeScalars
            if let scalars, scalars.count == 1, let scalar = scalars.first {
                append(scalar, to: &result)
                rest = rest.dropFirst(length)
            } else {
                result += "\\x\(Digits.hexadecimal([first]))"
                rest = rest.dropFirst()
            }
        }
        return result + "\""
    }

    private static func append(_ scalar: Unicode.Scalar, to result: inout String) {
        switch scalar.value {
        case 0x22: result += "\\\""
        case 0x5C: result += "\\\\"
        case 0x07: result += "\\a"
        case 0x08: result += "\\b"
        case 0x0C: result += "\\f"
        case 0x0A: result += "\\n"
        case 0x0D: result += "\\r"
        case 0x09: result += "\\t"
        case 0x0B: result += "\\v"
        case 0..<0x20, 0x7F: result += "\\x\(Digits.padded(scalar.value, 2, radix: 16))"
        default:
            guard !isPrinted(scalar) else { return result.unicodeScalars.append(scalar) }
            let isLong = scalar.value > 0xFFFF
            result += (isLong ? "\\U" : "\\u") + Digits.padded(scalar.value, isLong ? 8 : 4, radix: 16)
        }
    }

    /// Letters, marks, numbers, punctuation, symbols and the ordinary space.
    private static func isPrinted(_ scalar: Unicode.Scalar) -> Bool {
        if scalar.isASCII { return true }
        switch scalar.properties.generalCategory {
        case .control, .format, .surrogate, .privateUse, .unassigned, .spaceSeparator, .lineSeparator,
            .paragraphSeparator:
            return false
        default: return true
        }
    }
}
