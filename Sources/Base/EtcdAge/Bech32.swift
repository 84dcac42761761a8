/// The text form of age's keys (BIP 173, without its limit on the length).
enum Bech32 {
    private static let alphabet = Array("qpzry9x8gf2tvdw0s3jn54khce6mua7l".utf8)
    private static let generator: [UInt32] = [0x3b6a_57b2, 0x2650_8e6d, 0x1ea1_19fa, 0x3d42_33dd, 0x2a14_62b3]
    private static let checksumLength = 6

    /// The prefix in lower case, and the data; nil if the text or its checksum is wrong.
    static func decode(_ text: Substring) -> (prefix: String, bytes: [UInt8])? {
        guard text.utf8.allSatisfy({ $0 < 0x80 }), text == text.lowercased() || text == text.uppercased() else {
            return nil
        }
        let letters = Array(text.lowercased().utf8)
        guard let separator = letters.lastIndex(of: UInt8(ascii: "1")) else { return nil }
        let (prefix, data) = (letters[..<separator], letters[(separator + 1)...])
        let values = data.compactMap { alphabet.firstIndex(of: $0).map { UInt8($0) } }
        var checked: [UInt8] = prefix.map { $0 >> 5 }
        checked.append(0)
        checked += prefix.map { $0 & 31 }
        guard values.count == data.count, values.count >= checksumLength, remainder(checked + values) == 1 else {
            return nil
        }
        var (bytes, pending, bits) = ([UInt8](), 0, 0)
        for value in values.dropLast(checksumLength) {
            pending = pending << 5 | Int(value)
            bits += 5
            if bits >= 8 {
                bits -= 8
                bytes.append(UInt8(pending >> bits))
                pending &= (1 << bits) - 1
            }
        }
        return bits < 5 && pending == 0 ? (String(decoding: prefix, as: UTF8.self), bytes) : nil
    }

    private static func remainder(_ values: [UInt8]) -> UInt32 {
        var sum: UInt32 = 1
        for value in values {
            let top = sum >> 25
            sum = (sum & 0x1ff_ffff) << 5 ^ UInt32(value)
            for bit in generator.indices where (top >> bit) & 1 == 1 { sum ^= generator[bit] }
        }
        return sum
    }
}
