import EtcdMessages
import EtcdWireFormat

extension ResponseCache {
    /// `operation` is about to be sent. As in etcd's proxy, a transaction drops nothing until its branch is known.
    package mutating func send(_ operation: RequestOp, isForEverybody: Bool) {
        switch operation {
        case .put(let put): wrote(key: put.key, rangeEnd: [], at: nil)
        case .deleteRange(let delete): wrote(key: delete.key, rangeEnd: delete.rangeEnd, at: nil)
        case .none, .range, .txn: if isForEverybody { expectReads(of: operation) }
        }
    }

    private mutating func expectReads(of operation: RequestOp) {
        if case .range(let request) = operation { expect(request) }
        if case .txn(let request) = operation {
            for inner in request.success + request.failure { expectReads(of: inner) }
        }
    }

    /// Takes in what `operation` has written, compared and read, in the order of its execution.
    ///
    /// - Parameters:
    ///   - header: the encoded header field of the whole response. Those within a transaction have only a revision.
    ///   - ticket: at which it was sent; nil if what it has read is not for everybody.
    package mutating func note(
        _ operation: RequestOp, response: UnsafeRawBufferPointer, header: [UInt8], revision: Int64, askedAt ticket: Int?
    ) throws(WireError) {
        switch operation {
        case .none: break
        case .put(let put): wrote(key: put.key, rangeEnd: [], at: revision)
        case .deleteRange(let delete): wrote(key: delete.key, rangeEnd: delete.rangeEnd, at: revision)
        case .range(let request):
            guard let ticket else { return }
            var reader = WireReader(response)
            var start = 0
            if let tag = try reader.next(), tag.field == 1 {
                try reader.skip(tag)
                start = reader.offset
            }
            note(header + response[start...], to: request, revision: revision, askedAt: ticket)
        case .txn(let request):
            for compare in request.compare { wrote(key: compare.key, rangeEnd: compare.rangeEnd, at: revision) }
            let (succeeded, responses) = try Self.parts(of: response)
            for (inner, response) in zip(succeeded ? request.success : request.failure, responses) {
                try note(inner, response: response, header: header, revision: revision, askedAt: ticket)
            }
        }
    }

    private static func parts(of transaction: UnsafeRawBufferPointer) throws(WireError) -> (
        succeeded: Bool, responses: [UnsafeRawBufferPointer]
    ) {
        var (succeeded, responses) = (false, [UnsafeRawBufferPointer]())
        var reader = WireReader(transaction)
        while let tag = try reader.next() {
            switch tag.field {
            case 2: succeeded = try reader.bool(tag)
            case 3:
                let operation = try reader.bytes(tag)
                var inner = WireReader(operation)
                if let kind = try inner.next() {
                    responses.append(try inner.bytes(kind))
                } else {
                    responses.append(operation)
                }
            default: try reader.skip(tag)
            }
        }
        return (succeeded, responses)
    }
}
