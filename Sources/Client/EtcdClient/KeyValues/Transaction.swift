internal import EtcdMessages
internal import EtcdWireFormat

extension Etcd {
    /// An atomic if-then-else over keys.
    ///
    ///     let transfer = Etcd.Transaction(
    ///         if: [.value("anna") == "100", .value("ben") == "50"],
    ///         then: [.put("anna", "70"), .put("ben", "80")],
    ///         else: [.get("anna"), .get("ben")])
    public struct Transaction: Sendable {
        /// The conditions, all of which must hold.
        public var conditions: [Condition]
        /// The operations to run if they hold.
        public var operations: [Operation]
        /// The operations to run otherwise.
        public var alternatives: [Operation]

        /// A transaction that runs `operations` if all `conditions` hold, and otherwise `alternatives`.
        public init(if conditions: [Condition] = [], then operations: [Operation], else alternatives: [Operation] = [])
        {
            self.conditions = conditions
            self.operations = operations
            self.alternatives = alternatives
        }

        func request(in keyspace: Namespace) -> TxnRequest {
            TxnRequest(
                compare: conditions.map { $0.request(in: keyspace) },
                success: operations.map { $0.request(in: keyspace) },
                failure: alternatives.map { $0.request(in: keyspace) })
        }
    }
}

extension Etcd {
    /// The result of a transaction.
    public struct TransactionResult: Sendable {
        /// The result of one operation.
        public enum Result: Sendable {
            case read(Listing)
            case put(PutResult)
            case delete(DeleteResult)
            indirect case transaction(TransactionResult)

            /// The pairs that were read, or the previous pairs of a write.
            public var pairs: [KeyValue] {
                switch self {
                case .read(let listing): listing.pairs
                case .put(let result): result.previous.map { [$0] } ?? []
                case .delete(let result): result.previous
                case .transaction(let result): result.results.flatMap(\.pairs)
                }
            }
        }

        /// The response header. ``ResponseHeader/revision`` is that of the writes.
        public internal(set) var header = ResponseHeader()
        /// Whether all conditions held.
        public internal(set) var succeeded = false
        /// The results of the operations, one for each.
        public internal(set) var results: [Result] = []

        /// The revision of the writes.
        public var revision: Int { header.revision }

        init(decoding bytes: UnsafeRawBufferPointer, in keyspace: Namespace) throws(WireError) {
            var reader = WireReader(bytes)
            while let tag = try reader.next() {
                switch tag.field {
                case 1: header = try ResponseHeader(decoding: try reader.bytes(tag))
                case 2: succeeded = try reader.bool(tag)
                case 3: results.append(try Self.result(try reader.bytes(tag), in: keyspace))
                default: try reader.skip(tag)
                }
            }
        }

        private static func result(
            _ bytes: UnsafeRawBufferPointer, in keyspace: Namespace
        ) throws(WireError) -> Result {
            var reader = WireReader(bytes)
            while let tag = try reader.next() {
                switch tag.field {
                case 1: return .read(try Listing(decoding: try reader.bytes(tag), in: keyspace))
                case 2: return .put(try PutResult(decoding: try reader.bytes(tag), in: keyspace))
                case 3: return .delete(try DeleteResult(decoding: try reader.bytes(tag), in: keyspace))
                case 4: return .transaction(try TransactionResult(decoding: try reader.bytes(tag), in: keyspace))
                default: try reader.skip(tag)
                }
            }
            throw WireError(.truncated, offset: 0)
        }
    }
}
