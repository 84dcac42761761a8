/// The type of a record or a question.
package struct DNSType: Hashable, Sendable {
    package let number: UInt16

    package init(_ number: UInt16) { self.number = number }

    package static let a = DNSType(1)
    package static let ns = DNSType(2)
    package static let cname = DNSType(5)
    package static let soa = DNSType(6)
    package static let aaaa = DNSType(28)
    package static let srv = DNSType(33)
    package static let opt = DNSType(41)
    package static let ixfr = DNSType(251)
    package static let axfr = DNSType(252)
    package static let any = DNSType(255)
}

/// A response's code, with the bits that EDNS adds.
package enum DNSCode: UInt16, CaseIterable, Sendable {
    case noError = 0
    case formErr = 1
    case servFail = 2
    case nxDomain = 3
    case notImp = 4
    case refused = 5
    case badVers = 16

    /// As `dig` writes it.
    package var name: String { "\(self)".uppercased() }
}

/// A query, as far as it could be read.
package struct DNSQuery: Sendable {
    package struct Question: Sendable {
        package var name: DNSName
        package var type: DNSType
        var recordClass: UInt16
        /// As it was asked, letter case included.
        var bytes: [UInt8]

        /// Whether it asks for the class IN, or for any.
        package var isInternet: Bool { recordClass == 1 || recordClass == 255 }
    }

    /// What the OPT record says (RFC 6891).
    struct Extensions: Sendable {
        var size = 0
        var wantsDNSSEC = false
    }

    private struct Malformed: Error {}

    static let headerLength = 12

    let id: UInt16
    let flags: UInt16
    package private(set) var question: Question?
    private(set) var extensions: Extensions?
    /// The code of the response, if it does not depend on what is asked.
    package private(set) var refusal: DNSCode?

    /// Nil for what must not be answered: a fragment, or a response, which could begin an endless exchange.
    package init?(_ bytes: UnsafeRawBufferPointer) {
        var reader = Reader(bytes: bytes)
        guard bytes.count >= Self.headerLength, let id = try? reader.number(), let flags = try? reader.number(),
            flags & 0x8000 == 0
        else { return nil }
        (self.id, self.flags) = (id, flags)
        do { try readSections(&reader) } catch { refusal = .formErr }
        // Another opcode may give the sections another form (RFC 8906, 3.1.4).
        if flags & 0x7800 != 0, refusal != .badVers { refusal = .notImp }
    }

    private mutating func readSections(_ reader: inout Reader) throws(Malformed) {
        let questions = try reader.number()
        let others = Int(try reader.number()) + Int(try reader.number())
        let additional = Int(try reader.number())
        if questions == 1 {
            question = try reader.question()
        } else {
            for _ in 0..<questions {
                try reader.skipName()
                try reader.skip(4)
            }
        }
        for index in 0..<others + additional {
            let start = reader.place
            try reader.skipName()
            let isAtRoot = reader.place == start + 1
            let type = DNSType(try reader.number())
            // An error in an OPT record is answered with one, so that the client does not take EDNS for unknown.
            let isFirstOPT = type == .opt && extensions == nil
            if isFirstOPT { extensions = Extensions() }
            let (size, version, bits) = (try reader.number(), try reader.number() & 0xFF, try reader.number())
            let length = Int(try reader.number())
            guard type == .opt else {
                try reader.skip(length)
                continue
            }
            guard isFirstOPT, isAtRoot, index >= others else { throw Malformed() }
            extensions = Extensions(size: Int(size), wantsDNSSEC: bits & 0x8000 != 0)
            let end = reader.place + length
            if version != 0 {
                refusal = .badVers
                try reader.skip(length)
            }
            // All options are ignored.
            while reader.place < end {
                try reader.skip(2)
                try reader.skip(Int(try reader.number()))
            }
            guard reader.place == end else { throw Malformed() }
        }
        guard reader.place == reader.bytes.count else { throw Malformed() }
        if refusal == nil, question == nil || question?.type == .opt { throw Malformed() }
    }

    /// Every step moves forward and no pointer is followed, so the time is bounded by the length.
    private struct Reader {
        let bytes: UnsafeRawBufferPointer
        var place = 0

        mutating func skip(_ count: Int) throws(Malformed) {
            guard count <= bytes.count - place else { throw Malformed() }
            place += count
        }

        mutating func byte() throws(Malformed) -> UInt8 {
            try skip(1)
            return bytes[place - 1]
        }

        mutating func number() throws(Malformed) -> UInt16 { UInt16(try byte()) << 8 | UInt16(try byte()) }

        /// Returns whether the name ends with a pointer.
        @discardableResult
        mutating func skipName() throws(Malformed) -> Bool {
            let start = place
            while true {
                let length = Int(try byte())
                if length == 0 { return false }
                if length >= 0xC0 {
                    try skip(1)
                    return true
                }
                try skip(length)
                guard length <= DNSName.maximumLabel, place - start <= DNSName.longest else { throw Malformed() }
            }
        }

        mutating func question() throws(Malformed) -> Question {
            let start = place
            // No name comes before the first, to which a pointer could lead.
            guard try !skipName() else { throw Malformed() }
            // A label's length is below every letter.
            let name = DNSName(wire: bytes[start..<place - 1].map(DNSName.lowered))
            let (type, recordClass) = (DNSType(try number()), try number())
            return Question(name: name, type: type, recordClass: recordClass, bytes: Array(bytes[start..<place]))
        }
    }
}
