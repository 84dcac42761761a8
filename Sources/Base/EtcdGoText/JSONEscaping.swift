/// Which characters of a JSON string are escaped, and how. etcd's encoders differ in that, so each writer names its rule.
package struct JSONEscaping: Sendable {
    private static let shortForms: [Unicode.Scalar: Unicode.Scalar] = [
        "\"": "\"", "\\": "\\", "\u{8}": "b", "\u{c}": "f", "\n": "n", "\r": "r", "\t": "t",
    ]

    /// For each ASCII character, the letter after its backslash; 0 if it is not escaped.
    private let letters: [UInt8]
    private let numeric: [Unicode.Scalar]

    /// Characters in `short` get an escape such as `\n`; those in `numeric` and other control characters one such as
    /// `\u000a`.
    package init(short: [Unicode.Scalar], numeric: [Unicode.Scalar]) {
        self.numeric = numeric
        letters = (0..<0x80 as Range<UInt8>).map { byte in
            let scalar = Unicode.Scalar(byte)
            if short.contains(scalar), let letter = Self.shortForms[scalar] { return UInt8(ascii: letter) }
            return byte < 0x20 || numeric.contains(scalar) ? UInt8(ascii: "u") : 0
        }
    }

    /// Appends `text`, escaped, without quotes. Each byte that is not UTF-8 becomes `\ufffd`, as in Go.
    package func append(_ text: UnsafeRawBufferPointer, to json: inout [UInt8]) {
        var rest = text[...]
        while true {
            let end = rest.firstIndex { !isPlain($0) } ?? rest.endIndex
            json.append(contentsOf: UnsafeRawBufferPointer(rebasing: rest[..<end]))
            rest = rest[end...]
            guard let byte = rest.first else { return }
            var (parser, bytes) = (UTF8.ForwardParser(), rest.makeIterator())
            guard case .valid(let encoded) = parser.parseScalar(from: &bytes) else {
                json.append(contentsOf: "\\ufffd".utf8)
                rest = rest.dropFirst()
                continue
            }
            rest = rest.dropFirst(encoded.count)
            let scalar = UTF8.decode(encoded)
            if scalar.isASCII, letters[Int(byte)] != UInt8(ascii: "u") {
                json.append(UInt8(ascii: "\\"))
                json.append(letters[Int(byte)])
            } else if scalar.isASCII || numeric.contains(scalar) {
                json.append(contentsOf: "\\u\(Digits.padded(scalar.value, 4, radix: 16))".utf8)
            } else {
                json.append(contentsOf: encoded)
            }
        }
    }

    /// `text`, escaped, without quotes.
    package func escaped(_ text: String) -> String {
        if text.utf8.allSatisfy(isPlain) { return text }
        var (text, json) = (text, [UInt8]())
        text.withUTF8 { append(UnsafeRawBufferPointer($0), to: &json) }
        return String(decoding: json, as: UTF8.self)
    }

    func isPlain(_ byte: UInt8) -> Bool { byte < 0x80 && letters[Int(byte)] == 0 }
}
