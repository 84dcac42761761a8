import EtcdAPI
import EtcdWireFormat

/// A response whose pairs may not be read yet.
enum ResponseLayout {
    case bytes([UInt8])
    indirect case range(ChunkedRange, ResponseHeader)
    /// That to a put or a delete: its other fields, and the pairs that it has replaced.
    indirect case previous(head: [UInt8], ChunkedRange)
    indirect case txn(head: [UInt8], [Operation])

    typealias Operation = (field: TxnResponseWriter.Operation, response: ResponseLayout)

    enum Part {
        case bytes([UInt8])
        case pairs(ChunkedRange)
    }

    /// That to a transaction: ``bytes(_:)`` if all its operations' are.
    init(_ responses: TxnExecution.Responses, header: ResponseHeader) {
        var writer = TxnResponseWriter(header: header, succeeded: responses.succeeded)
        guard responses.answers.allSatisfy({ if case .bytes = $0.response { true } else { false } }) else {
            self = .txn(head: writer.finish().bytes, responses.answers)
            return
        }
        for case (let field, .bytes(let bytes)) in responses.answers { writer.append(field, response: bytes) }
        self = .bytes(writer.finish().bytes)
    }

    /// In the order of the response.
    var ranges: [ChunkedRange] {
        switch self {
        case .bytes: []
        case .range(let range, _), .previous(_, let range): [range]
        case .txn(_, let operations): operations.flatMap(\.response.ranges)
        }
    }

    /// The fields before the first pair or operation that is not read yet.
    var head: [UInt8] {
        switch self {
        case .bytes(let head), .previous(let head, _), .txn(let head, _): return head
        case .range(_, let header):
            var writer = WireWriter()
            header.encodeField(into: &writer)
            return writer.bytes
        }
    }

    /// The bytes of all heads.
    var builtBytes: Int {
        guard case .txn(let head, let operations) = self else { return head.count }
        return operations.reduce(head.count) { $0 + $1.response.builtBytes }
    }

    /// Appends its parts and returns their length. Its ranges must be prepared.
    func lay(into parts: inout [Part]) -> Int {
        let head = head
        parts.append(.bytes(head))
        switch self {
        case .bytes: return head.count
        case .previous(_, let range):
            parts.append(.pairs(range))
            return head.count + range.length
        case .range(let range, _):
            let tail = RangeResponseWriter(header: nil).finish(more: range.more, count: range.count).bytes
            parts += [.pairs(range), .bytes(tail)]
            return head.count + range.length + tail.count
        case .txn(_, let operations):
            var length = head.count
            for (field, response) in operations {
                let place = parts.count
                parts.append(.bytes([]))
                let size = response.lay(into: &parts)
                var prefix = WireWriter()
                prefix.delimiter(3, length: WireSize.alwaysBytes(field.rawValue, size))
                prefix.delimiter(field.rawValue, length: size)
                parts[place] = .bytes(prefix.bytes)
                length += prefix.bytes.count + size
            }
            return length
        }
    }
}
