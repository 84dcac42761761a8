import EtcdMessages
import EtcdWireFormat

extension ResponseCache {
    /// Takes in what `operation` has written, compared and read, in the order of its execution.
    ///
    /// - Parameters:
    ///   - header: the encoded header field of the whole response. Those within a transaction have only a revision.
    ///   - epoch: in which it was sent; nil if what it has read is not for everybody.
    package mutating func note(
        _ operation: RequestOp, response: UnsafeRawBufferPointer, header: [UInt8], revision: Int64, epoch: Int?
    ) throws(WireError) {
        switch operation {
        case .none: break
        case .put(let put): wrote(key: put.key, rangeEnd: [], at: revision)
        case .deleteRange(let delete): wrote(key: delete.key, rangeEnd: delete.rangeEnd, at: revision)
        case .range(let request):
            guard let epoch else { return }
            var reader = WireReader(response)
            var start = 0
            if let tag = try reader.next(), tag.field == 1 {
                try reader.skip(tag)
                start = reader.offset
            }
            note(header + response[start...], to: request, revision: revision, epoch: epoch)
        case .txn(let request):
            for compare in request.compare { wrote(key: compare.key, rangeEnd: compare.rangeEnd, at: revision) }
            let (succeeded, responses) = try Self.parts(of: response)
            for (inner, response) in zip(succeeded ? request.success : request.failure, responses) {
                try note(inner, response: response, header: header, revision: revision, epoch: epoch)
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
