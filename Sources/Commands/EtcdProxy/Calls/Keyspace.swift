import EtcdClient
import EtcdMessages
import EtcdWireFormat

/// The namespace: the keys under a prefix, which the proxy's clients see without that prefix.
struct Keyspace {
    let prefix: [UInt8]
    /// The range end of the prefix.
    private let end: [UInt8]

    /// The keys under `prefix`; nil if that is empty.
    init?(_ prefix: String) {
        guard !prefix.isEmpty else { return nil }
        self.prefix = Array(prefix.utf8)
        end = Etcd.KeyRange.prefix(prefix).end.array
    }

    /// The cluster's key for a client's key. An empty key stays empty, so that the member rejects it.
    func full(_ key: [UInt8]) -> [UInt8] { key.isEmpty ? [] : prefix + key }

    private func fullEnd(_ rangeEnd: [UInt8], from key: [UInt8]) -> [UInt8] {
        // A range from the empty key would begin before the prefix.
        guard !key.isEmpty, !rangeEnd.isEmpty else { return [] }
        // An open-ended range stops at the end of the prefix.
        return rangeEnd == [0] ? end : prefix + rangeEnd
    }

    func full(_ keys: WatchedKeys) -> WatchedKeys {
        WatchedKeys(key: full(keys.key), rangeEnd: fullEnd(keys.rangeEnd, from: keys.key))
    }

    // MARK: Requests

    func full(_ request: RangeRequest) -> RangeRequest {
        var request = request
        request.key = full(request.key)
        request.rangeEnd = fullEnd(request.rangeEnd, from: request.key)
        return request
    }

    func full(_ request: PutRequest) -> PutRequest {
        var request = request
        request.key = full(request.key)
        return request
    }

    func full(_ request: DeleteRangeRequest) -> DeleteRangeRequest {
        var request = request
        request.key = full(request.key)
        request.rangeEnd = fullEnd(request.rangeEnd, from: request.key)
        return request
    }

    func full(_ request: TxnRequest) -> TxnRequest {
        var request = request
        for index in request.compare.indices {
            request.compare[index].key = full(request.compare[index].key)
            request.compare[index].rangeEnd = fullEnd(request.compare[index].rangeEnd, from: request.compare[index].key)
        }
        request.success = request.success.map(full)
        request.failure = request.failure.map(full)
        return request
    }

    func full(_ operation: RequestOp) -> RequestOp {
        switch operation {
        case .none: .none
        case .range(let request): .range(full(request))
        case .put(let request): .put(full(request))
        case .deleteRange(let request): .deleteRange(full(request))
        case .txn(let request): .txn(full(request))
        }
    }

    // MARK: Responses

    /// Where a message contains keys.
    indirect enum Shape {
        case key
        /// The fields that hold keys, or messages with keys.
        case message([Int: Shape])
        /// A transaction's response, which may hold others.
        case transaction

        fileprivate var fields: [Int: Shape] {
            switch self {
            case .key: [:]
            case .message(let fields): fields
            case .transaction: [3: .message([1: Self.range, 2: Self.put, 3: Self.deleteRange, 4: .transaction])]
            }
        }

        private static let pair = Shape.message([1: .key])
        static let range = Shape.message([2: pair])
        static let put = Shape.message([2: pair])
        static let deleteRange = Shape.message([3: pair])
        static let timeToLive = Shape.message([5: .key])
        static let rangeChunk = Shape.message([1: range])
    }

    /// The response with the prefix stripped from its keys, and without keys outside the namespace.
    func stripped(_ message: [UInt8], _ shape: Shape) throws -> [UInt8] {
        var writer = WireWriter(capacity: message.count)
        try message.withUnsafeBytes { try strip($0, shape, into: &writer) }
        return writer.bytes
    }

    private func strip(_ bytes: UnsafeRawBufferPointer, _ shape: Shape, into writer: inout WireWriter) throws(WireError)
    {
        let fields = shape.fields
        var reader = WireReader(bytes)
        var start = 0
        while let tag = try reader.next() {
            guard let shape = fields[tag.field] else {
                try reader.skip(tag)
                writer.bytes += bytes[start..<reader.offset]
                start = reader.offset
                continue
            }
            let value = try reader.bytes(tag)
            start = reader.offset
            if case .key = shape {
                // A lease may have keys outside the namespace.
                guard value.starts(with: prefix) else { continue }
                writer.alwaysBytes(tag.field, UnsafeRawBufferPointer(rebasing: value.dropFirst(prefix.count)))
            } else {
                var inner = WireWriter(capacity: value.count)
                try strip(value, shape, into: &inner)
                writer.alwaysBytes(tag.field, inner.bytes)
            }
        }
    }
}
