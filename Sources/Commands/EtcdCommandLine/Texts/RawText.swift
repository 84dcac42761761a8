import CEtcdShims

/// Round-trips arbitrary bytes through a `String`: keys and values given as arguments need not be UTF-8.
///
/// Each invalid byte maps to a character at the end of the last private-use plane. If the input contains such a
/// character, its bytes are mapped in the same way, so the round trip is lossless.
package enum RawText {
    /// The characters for the bytes from 0x80 to 0xFF begin 0x80 after this one.
    private static let base: UInt32 = 0x10FE00

    package static func decode(_ bytes: some Collection<UInt8>) -> String {
        // A character from the reserved range begins with these two bytes.
        if let text = String(validating: bytes, as: UTF8.self), !text.utf8.contains(0xF4) { return text }
        var text = String.UnicodeScalarView()
        var rest = Array(bytes)[...]
        while let first = rest.first {
            let length = first < 0x80 ? 1 : first < 0xE0 ? 2 : first < 0xF0 ? 3 : 4
            let piece = rest.prefix(length)
            let character = String(validating: piece, as: UTF8.self)?.unicodeScalars
            if let character, character.count == 1, let scalar = character.first, !isReserved(scalar) {
                text.append(scalar)
                rest = rest.dropFirst(length)
            } else {
                text.append(Unicode.Scalar(base + UInt32(first)) ?? "\u{FFFD}")
                rest = rest.dropFirst()
            }
        }
        return String(text)
    }

    package static func bytes(_ text: String) -> [UInt8] {
        guard text.utf8.contains(0xF4) else { return Array(text.utf8) }
        var bytes: [UInt8] = []
        for scalar in text.unicodeScalars {
            if isReserved(scalar) {
                bytes.append(UInt8(truncatingIfNeeded: scalar.value - base))
            } else {
                bytes += UTF8.encode(scalar) ?? UTF8.EncodedScalar()
            }
        }
        return bytes
    }

    private static func isReserved(_ scalar: Unicode.Scalar) -> Bool {
        (base + 0x80...base + 0xFF).contains(scalar.value)
    }

    /// The parts before and after the first `separator`, which is ASCII. Unlike `split`, it also finds a separator
    /// followed by a combining mark.
    package static func cut(_ text: String, at separator: Unicode.Scalar) -> (before: String, after: String?) {
        let scalars = text.unicodeScalars
        guard let place = scalars.firstIndex(of: separator) else { return (text, nil) }
        return (String(scalars[..<place]), String(scalars[scalars.index(after: place)...]))
    }

    /// The arguments of this process, without its name.
    package static var arguments: [String] {
        guard let first = kernel_arguments(), first.pointee != nil else { return [] }
        var arguments: [String] = []
        var next = first + 1
        while let argument = next.pointee {
            arguments.append(decode(cString: argument))
            next += 1
        }
        return arguments
    }

    package static func decode(cString text: UnsafePointer<CChar>) -> String {
        var length = 0
        while text[length] != 0 { length += 1 }
        return decode(UnsafeRawBufferPointer(start: text, count: length))
    }
}
