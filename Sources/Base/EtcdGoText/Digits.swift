/// Numbers and bytes as digits.
package enum Digits {
    private static let hexadecimalDigits = Array("0123456789abcdef".utf8)

    /// `number` with leading zeros up to `width` digits.
    package static func padded(_ number: some BinaryInteger, _ width: Int, radix: Int = 10) -> String {
        let digits = String(number, radix: radix)
        return String(repeating: "0", count: max(0, width - digits.utf8.count)) + digits
    }

    /// The point and the digits of `fraction`, which has `width` decimal places, without trailing zeros; empty for 0.
    static func fraction(_ fraction: some BinaryInteger, _ width: Int) -> String {
        guard fraction != 0 else { return "" }
        var digits = padded(fraction, width)
        while digits.hasSuffix("0") { digits.removeLast() }
        return "." + digits
    }

    /// Two lowercase digits for each byte.
    package static func hexadecimal(_ bytes: some Sequence<UInt8>) -> String {
        var text: [UInt8] = []
        for byte in bytes {
            text.append(hexadecimalDigits[Int(byte >> 4)])
            text.append(hexadecimalDigits[Int(byte & 15)])
        }
        return String(decoding: text, as: UTF8.self)
    }

    /// The value of a hexadecimal digit in either case; nil for any other byte.
    package static func hexadecimalValue(_ byte: UInt8) -> UInt32? {
        switch byte {
        case UInt8(ascii: "0")...UInt8(ascii: "9"): UInt32(byte - UInt8(ascii: "0"))
        case UInt8(ascii: "a")...UInt8(ascii: "f"): UInt32(byte - UInt8(ascii: "a")) + 10
        case UInt8(ascii: "A")...UInt8(ascii: "F"): UInt32(byte - UInt8(ascii: "A")) + 10
        default: nil
        }
    }
}
