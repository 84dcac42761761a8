import EtcdWireFormat

/// The commonest transaction, read in place: if one key's revision or version is as expected, put; else nothing, or get one key.
/// Kubernetes creates and updates every object that way.
///
/// The put points into the message and lives as long as it does.
package struct UpdateRequestView {
    package let compare: Compare
    package let put: PutRequestView
    /// What is read if the comparison fails.
    package let otherwise: RangeRequest?

    /// The ``TxnRequest`` encoded in `bytes`; nil if it has another form or does not decode.
    package init?(_ bytes: UnsafeRawBufferPointer) {
        var reader = WireReader(bytes)
        guard let compare = Self.field(1, &reader).flatMap({ try? Compare(decoding: $0) }), compare.rangeEnd.isEmpty,
            compare.target == .modRevision || compare.target == .createRevision || compare.target == .version,
            let put = Self.operation(2, in: 2, &reader).flatMap({ try? PutRequestView($0) }), put.isPlain
        else { return nil }
        self.compare = compare
        self.put = put
        if reader.isAtEnd {
            otherwise = nil
            return
        }
        guard let range = Self.operation(1, in: 3, &reader).flatMap({ try? RangeRequest(decoding: $0) }),
            range.rangeEnd.isEmpty, range.revision == 0, reader.isAtEnd
        else { return nil }
        otherwise = range
    }

    /// The bytes of the next field, if that is `number`.
    private static func field(_ number: Int, _ reader: inout WireReader) -> UnsafeRawBufferPointer? {
        guard let tag = try? reader.next(), tag.field == number else { return nil }
        return try? reader.bytes(tag)
    }

    /// The request in the next field, if that is an operation of `branch` with nothing but the field `kind`.
    private static func operation(_ kind: Int, in branch: Int, _ reader: inout WireReader) -> UnsafeRawBufferPointer? {
        guard let bytes = field(branch, &reader) else { return nil }
        var operation = WireReader(bytes)
        let request = field(kind, &operation)
        return operation.isAtEnd ? request : nil
    }

    /// The number of bytes that ``encode(into:)`` writes.
    package var encodedSize: Int {
        WireSize.alwaysBytes(1, compare.encodedSize) + WireSize.alwaysBytes(2, WireSize.alwaysBytes(2, put.encodedSize))
            + (otherwise.map { WireSize.alwaysBytes(3, WireSize.alwaysBytes(1, $0.encodedSize)) } ?? 0)
    }

    /// Appends the encoded message, as ``TxnRequest`` would.
    package func encode(into writer: inout WireWriter) {
        writer.delimiter(1, length: compare.encodedSize)
        compare.encode(into: &writer)
        let putSize = put.encodedSize
        writer.delimiter(2, length: WireSize.alwaysBytes(2, putSize))
        writer.delimiter(2, length: putSize)
        put.encode(into: &writer)
        guard let otherwise else { return }
        let rangeSize = otherwise.encodedSize
        writer.delimiter(3, length: WireSize.alwaysBytes(1, rangeSize))
        writer.delimiter(1, length: rangeSize)
        otherwise.encode(into: &writer)
    }
}
