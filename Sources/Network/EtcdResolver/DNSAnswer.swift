/// A DNS SRV record (RFC 2782).
package struct ServiceRecord: Equatable, Sendable {
    package var priority: Int
    package var weight: Int
    package var port: Int
    /// The host name, without the trailing dot.
    package var target: String

    /// Creates a record.
    package init(priority: Int, weight: Int, port: Int, target: String) {
        self.priority = priority
        self.weight = weight
        self.port = port
        self.target = target
    }
}

/// Parses the SRV and PTR records in a DNS response (RFC 1035). It comes from the network, so nothing in it is trusted.
package enum DNSAnswer {
    /// What is wrong with a response.
    package struct Malformed: Error, Equatable, CustomStringConvertible {
        package var description: String
    }

    enum RecordType: Int {
        case pointer = 12
        case service = 33
    }

    private static let headerBytes = 12
    /// Pointers lead backwards, so no name needs more of them than it has labels.
    private static let maximumLabels = 128
    private static let maximumName = 255
    /// A limit, because the target of each record is looked up, one after the other.
    private static let maximumRecords = 1_000

    /// The service records in the response, in ascending order of priority and, within one priority, in descending
    /// order of weight.
    package static func services(in bytes: [UInt8]) throws(Malformed) -> [ServiceRecord] {
        try records(.service, in: bytes) { reader throws(Malformed) in
            let (priority, weight, port) = (try reader.number(), try reader.number(), try reader.number())
            let target = try reader.name()
            guard isHost(target) else { throw Malformed(description: "a record's target is not a valid host name") }
            return ServiceRecord(priority: priority, weight: weight, port: port, target: target)
        }.sorted { ($0.priority, -$0.weight, $0.target) < ($1.priority, -$1.weight, $1.target) }
    }

    /// The host names in the response's PTR records, without the trailing dot.
    package static func pointers(in bytes: [UInt8]) throws(Malformed) -> [String] {
        try records(.pointer, in: bytes) { reader throws(Malformed) in try reader.name() }.filter(isHost)
    }

    private static func records<Record>(
        _ wanted: RecordType, in bytes: [UInt8], _ read: (inout Reader) throws(Malformed) -> Record
    ) throws(Malformed) -> [Record] {
        var reader = Reader(bytes: bytes)
        reader.position = 4
        let questions = try reader.number()
        let answers = try reader.number()
        reader.position = headerBytes
        for _ in 0..<questions {
            _ = try reader.name()
            try reader.skip(4)
        }
        var records: [Record] = []
        for _ in 0..<answers {
            _ = try reader.name()
            let type = try reader.number()
            // The class and the time to live.
            try reader.skip(6)
            let length = try reader.number()
            let end = reader.position + length
            guard end <= bytes.count else { throw Malformed(description: "a record extends beyond the response") }
            if type == wanted.rawValue {
                let record = try read(&reader)
                guard reader.position <= end else {
                    throw Malformed(description: "a record exceeds its declared length")
                }
                guard records.count < maximumRecords else {
                    throw Malformed(description: "there are more than \(maximumRecords) records")
                }
                records.append(record)
            }
            reader.position = end
        }
        return records
    }

    /// Whether a name has only characters of host names (RFC 1123, and underscores), because it becomes part of a URL
    /// in the text of an initial cluster. The empty name means that there is no such service (RFC 2782).
    private static func isHost(_ name: String) -> Bool {
        let taken = Set("abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_.".utf8)
        return name.utf8.allSatisfy(taken.contains)
    }

    private struct Reader {
        let bytes: [UInt8]
        var position = 0

        mutating func number() throws(Malformed) -> Int {
            guard position + 2 <= bytes.count else { throw Malformed(description: "the response is truncated") }
            defer { position += 2 }
            return Int(bytes[position]) << 8 | Int(bytes[position + 1])
        }

        mutating func skip(_ count: Int) throws(Malformed) {
            guard position + count <= bytes.count else { throw Malformed(description: "the response is truncated") }
            position += count
        }

        /// Reads a name, following compression pointers.
        mutating func name() throws(Malformed) -> String {
            var labels: [String] = []
            var total = 0
            var place = position
            var isElsewhere = false
            var jumps = 0
            while true {
                guard place < bytes.count else { throw Malformed(description: "a name is truncated") }
                let length = Int(bytes[place])
                if length == 0 {
                    if !isElsewhere { position = place + 1 }
                    return labels.joined(separator: ".")
                }
                if length & 0xc0 == 0xc0 {
                    guard place + 1 < bytes.count else { throw Malformed(description: "a name is truncated") }
                    if !isElsewhere { position = place + 2 }
                    isElsewhere = true
                    jumps += 1
                    guard jumps <= DNSAnswer.maximumLabels else {
                        throw Malformed(description: "a name has a compression loop")
                    }
                    place = (length & 0x3f) << 8 | Int(bytes[place + 1])
                    continue
                }
                total += length + 1
                guard length & 0xc0 == 0, place + 1 + length <= bytes.count, total <= DNSAnswer.maximumName else {
                    throw Malformed(description: "a name is malformed")
                }
                labels.append(String(decoding: bytes[place + 1..<place + 1 + length], as: UTF8.self))
                place += length + 1
            }
        }
    }
}
