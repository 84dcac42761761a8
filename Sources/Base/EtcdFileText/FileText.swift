/// Reads the text of files that people write, on any system.
package enum FileText {
    /// Reads UTF-8, or the encoding that a byte order mark names, because editors on Windows also write UTF-16. The
    /// mark is not part of the text. Returns nil if the bytes are not valid text.
    package static func decode(_ bytes: some Collection<UInt8>) -> String? {
        if bytes.starts(with: [0xEF, 0xBB, 0xBF]) { return String(validating: bytes.dropFirst(3), as: UTF8.self) }
        let isLittle = bytes.starts(with: [0xFF, 0xFE])
        guard isLittle || bytes.starts(with: [0xFE, 0xFF]) else { return String(validating: bytes, as: UTF8.self) }
        guard bytes.count % 2 == 0 else { return nil }
        var units: [UInt16] = []
        units.reserveCapacity(bytes.count / 2)
        var first: UInt8?
        for byte in bytes.dropFirst(2) {
            guard let before = first else {
                first = byte
                continue
            }
            units.append(isLittle ? UInt16(byte) << 8 | UInt16(before) : UInt16(before) << 8 | UInt16(byte))
            first = nil
        }
        return String(validating: units, as: UTF16.self)
    }

    /// The first line, counted from 1, that is not UTF-8; nil when there is none.
    package static func firstBrokenLine(_ bytes: some Collection<UInt8>) -> Int? {
        let lines = bytes.split(separator: UInt8(ascii: "\n"), omittingEmptySubsequences: false)
        return lines.firstIndex { String(validating: $0, as: UTF8.self) == nil }.map { $0 + 1 }
    }
}
