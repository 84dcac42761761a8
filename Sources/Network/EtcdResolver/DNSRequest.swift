/// One question to a name server (RFC 1035), and how it travels.
package struct DNSRequest: Equatable {
    /// What crosses every link without fragments, and what Go announces (RFC 6891).
    private static let datagramBytes = 1_232
    private static let maximumLabel = 63

    /// Without a final dot.
    package let name: String
    package let type: DNSAnswer.RecordType
    package private(set) var usesTCP: Bool
    package private(set) var usesEDNS = true
    private let question: [UInt8]

    /// Nil if no host can have that name.
    package init?(_ whole: String, _ type: DNSAnswer.RecordType, usesTCP: Bool = false) {
        name = whole.hasSuffix(".") ? String(whole.dropLast()) : whole
        let labels = name.utf8.split(separator: UInt8(ascii: "."), omittingEmptySubsequences: false)
        guard DNSAnswer.isHost(name), name.utf8.count + 2 <= DNSAnswer.maximumName,
            labels.allSatisfy({ (1...Self.maximumLabel).contains($0.count) })
        else { return nil }
        (self.type, self.usesTCP) = (type, usesTCP)
        question = labels.flatMap { [UInt8($0.count)] + $0 } + [0] + Self.numbers(type.rawValue, 1)
    }

    package func message(id: UInt16) -> [UInt8] {
        let (recursionDesired, optionsType) = (0x100, 41)
        let options = usesEDNS ? [0] + Self.numbers(optionsType, Self.datagramBytes, 0, 0, 0) : []
        let message = Self.numbers(Int(id), recursionDesired, 1, 0, 0, usesEDNS ? 1 : 0) + question + options
        return (usesTCP ? Self.numbers(message.count) : []) + message
    }

    /// Whether `bytes` respond to this question. Anybody can send a datagram (RFC 5452, section 9.1).
    package func isAnswered(by bytes: [UInt8], id: UInt16) -> Bool {
        guard let header = DNSAnswer.Header(bytes), header.id == id, header.isResponse, header.questions == 1
        else { return false }
        return bytes.dropFirst(DNSAnswer.headerBytes).starts(with: question) {
            $0 == $1 || $0 | 0x20 == $1 | 0x20 && (UInt8(ascii: "a")...UInt8(ascii: "z")).contains($0 | 0x20)
        }
    }

    /// How to ask the same server again, if its response says only that it cannot respond this way.
    func fallback(after header: DNSAnswer.Header) -> DNSRequest? {
        var next = self
        next.usesTCP = usesTCP || header.isTruncated
        next.usesEDNS = usesEDNS && header.code != .formatError
        return next == self ? nil : next
    }

    private static func numbers(_ values: Int...) -> [UInt8] { values.flatMap { [UInt8($0 >> 8), UInt8($0 & 0xff)] } }
}
