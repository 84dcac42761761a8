import Glibc

/// An IPv4 or IPv6 address. The first is kept as IPv6 maps it.
package struct IPAddress: Hashable, Sendable {
    private let high: UInt64
    private let low: UInt64

    package init?(_ text: String) {
        guard !text.utf8.contains(0) else { return nil }
        var four: UInt32 = 0
        var six: (UInt64, UInt64) = (0, 0)
        if inet_pton(AF_INET, text, &four) == 1 {
            (high, low) = (0, 0xFFFF << 32 | UInt64(four.bigEndian))
        } else if withUnsafeMutablePointer(to: &six, { inet_pton(AF_INET6, text, $0) }) == 1 {
            (high, low) = (six.0.bigEndian, six.1.bigEndian)
        } else {
            return nil
        }
    }

    package var isVersion6: Bool { high != 0 || low >> 32 != 0xFFFF }

    func append(to bytes: inout [UInt8]) {
        if isVersion6 { withUnsafeBytes(of: high.bigEndian) { bytes += $0 } }
        withUnsafeBytes(of: low.bigEndian) { bytes += $0.suffix(isVersion6 ? 8 : 4) }
    }

    /// A host name of one label: `ip-10-0-0-7`, or `ip-fd00-0-0-0-0-0-0-7`.
    package var name: DNSName {
        var bytes: [UInt8] = [0, UInt8(ascii: "i"), UInt8(ascii: "p")]
        bytes.reserveCapacity(Self.maximumName)
        for index in 0..<(isVersion6 ? 8 : 4) {
            let part =
                isVersion6 ? (index < 4 ? high : low) >> (48 - index % 4 * 16) & 0xFFFF : low >> (24 - index * 8) & 0xFF
            bytes.append(UInt8(ascii: "-"))
            bytes += String(part, radix: isVersion6 ? 16 : 10).utf8
        }
        bytes[0] = UInt8(bytes.count - 1)
        return DNSName(wire: bytes)
    }

    /// The bytes of the longest ``name``.
    package static let maximumName = 43

    /// The address whose ``name`` this is.
    package init?(name: DNSName) {
        guard name.bytes.dropFirst().starts(with: "ip-".utf8) else { return nil }
        let parts = name.bytes.dropFirst(4).split(separator: UInt8(ascii: "-"))
        let text = parts.joined(separator: [UInt8(ascii: parts.count == 4 ? "." : ":")])
        guard let address = IPAddress(String(decoding: Array(text), as: UTF8.self)), address.name == name
        else { return nil }
        self = address
    }
}
