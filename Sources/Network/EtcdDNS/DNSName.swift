/// A domain name in lower case, as on the wire but without the root's empty label (RFC 1035, 3.1; RFC 4343). A name relative to
/// a zone has the same form.
package struct DNSName: Hashable, Sendable, CustomStringConvertible {
    static let maximumLabel = 63
    /// 255 with the root's label.
    static let longest = 254

    package private(set) var bytes: [UInt8]

    package static let root = DNSName(wire: [])

    init(wire: [UInt8]) { bytes = wire }

    /// The name with these labels, leftmost first; nil if one is empty or they are too long.
    package init?(labels: some Sequence<some Collection<UInt8>>) {
        bytes = []
        for label in labels {
            guard (1...Self.maximumLabel).contains(label.count), bytes.count + label.count < Self.longest
            else { return nil }
            bytes.append(UInt8(label.count))
            for byte in label { bytes.append(Self.lowered(byte)) }
        }
    }

    /// The name that a text with dots stands for. A dot at its end is ignored.
    package init?(_ text: String) {
        let bytes = Array(text.utf8)
        let dot = UInt8(ascii: ".")
        self.init(
            labels: bytes.dropLast(bytes.last == dot ? 1 : 0).split(separator: dot, omittingEmptySubsequences: false))
    }

    /// Only ASCII letters have a case.
    static func lowered(_ byte: UInt8) -> UInt8 { (0x41...0x5A).contains(byte) ? byte | 0x20 : byte }

    package var isRoot: Bool { bytes.isEmpty }

    package var labels: [ArraySlice<UInt8>] {
        var (labels, place) = ([ArraySlice<UInt8>](), 0)
        while place < bytes.count {
            let end = place + 1 + Int(bytes[place])
            labels.append(bytes[(place + 1)..<end])
            place = end
        }
        return labels
    }

    /// The name without its leftmost label; the root is its own parent.
    package var parent: DNSName { DNSName(wire: Array(bytes.dropFirst(1 + Int(bytes.first ?? 0)))) }

    /// This name below `zone`; nil if that is too long.
    package func under(_ zone: DNSName) -> DNSName? {
        bytes.count + zone.bytes.count <= Self.longest ? DNSName(wire: bytes + zone.bytes) : nil
    }

    /// The labels in front of `zone`; nil if the name is outside it.
    package func relative(to zone: DNSName) -> DNSName? {
        var place = 0
        while bytes.count - place > zone.bytes.count { place += 1 + Int(bytes[place]) }
        return bytes[place...].elementsEqual(zone.bytes) ? DNSName(wire: Array(bytes[..<place])) : nil
    }

    package var description: String { labels.map { String(decoding: $0, as: UTF8.self) }.joined(separator: ".") }
}
