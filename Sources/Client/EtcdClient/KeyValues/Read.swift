internal import EtcdMessages
internal import EtcdWireFormat

extension Etcd {
    /// A range request with all of etcd's options.
    ///
    ///     var newest = Etcd.Read(.prefix("/jobs/"))
    ///     newest.order = .descending(by: .createRevision)
    ///     newest.limit = 10
    ///     let jobs = try await etcd.read(newest)
    public struct Read: Sendable {
        /// What a read is sorted by.
        public enum Field: Sendable {
            case key, version, createRevision, modRevision, value
        }

        /// The sort order.
        public enum Order: Sendable {
            case ascending(by: Field)
            case descending(by: Field)
        }

        /// What the read returns.
        public enum Content: Sendable {
            /// Keys with their values.
            case pairs
            /// Only the keys.
            case keys
            /// Only the number of keys.
            case count
        }

        /// The consistency of a read.
        public enum Consistency: Sendable {
            /// It sees every write that was acknowledged before the read began.
            case linearizable
            /// It sees one member's local state, which may be stale. It needs no quorum, so it also works without one.
            case serializable
        }

        /// The keys.
        public var keys: KeyRange
        /// The revision at which to read; the latest if `nil`.
        public var revision: Int?
        /// The maximum number of pairs to return; all if `nil`.
        public var limit: Int?
        public var order = Order.ascending(by: .key)
        public var content = Content.pairs
        public var consistency = Consistency.linearizable
        /// Returns only keys whose mod revision is in this range.
        public var modified: ClosedRange<Int>?
        /// Returns only keys whose create revision is in this range.
        public var created: ClosedRange<Int>?

        /// A read of `keys`.
        public init(_ keys: KeyRange) {
            self.keys = keys
        }

        func request(in keyspace: Namespace) -> RangeRequest {
            let keys = keyspace.full(keys)
            var request = RangeRequest(key: keys.start.array, rangeEnd: keys.end.array)
            request.revision = Int64(revision ?? 0)
            request.limit = Int64(limit ?? 0)
            switch order {
            // The store is already in this order.
            case .ascending(by: .key): break
            case .ascending(by: let field): (request.sortOrder, request.sortTarget) = (.ascend, field.target)
            case .descending(by: let field): (request.sortOrder, request.sortTarget) = (.descend, field.target)
            }
            request.serializable = consistency == .serializable
            request.keysOnly = content == .keys
            request.countOnly = content == .count
            // To etcd a bound of 0 means no bound, and no key has that revision.
            request.minModRevision = Int64(modified?.lowerBound ?? 0)
            request.maxModRevision = Int64(modified.map { $0.upperBound == .max ? 0 : $0.upperBound } ?? 0)
            request.minCreateRevision = Int64(created?.lowerBound ?? 0)
            request.maxCreateRevision = Int64(created.map { $0.upperBound == .max ? 0 : $0.upperBound } ?? 0)
            return request
        }
    }
}

extension Read.Field {
    fileprivate var target: SortTarget {
        switch self {
        case .key: .key
        case .version: .version
        case .createRevision: .createRevision
        case .modRevision: .modRevision
        case .value: .value
        }
    }
}

extension Etcd {
    /// The result of a read.
    public struct Listing: Sendable, RandomAccessCollection {
        /// The response header. Its revision is the store's at the time of the response.
        public internal(set) var header = ResponseHeader()
        /// The pairs in the requested order.
        public internal(set) var pairs: [KeyValue] = []
        /// The number of keys in the range, including those beyond the limit.
        public internal(set) var totalCount = 0
        /// Whether there are more keys beyond the limit.
        public internal(set) var hasMore = false

        public var startIndex: Int { 0 }
        public var endIndex: Int { pairs.count }
        public subscript(position: Int) -> KeyValue { pairs[position] }

        init(decoding bytes: UnsafeRawBufferPointer, in keyspace: Namespace) throws(WireError) {
            var reader = WireReader(bytes)
            while let tag = try reader.next() {
                switch tag.field {
                case 1: header = try ResponseHeader(decoding: try reader.bytes(tag))
                case 2: pairs.append(try KeyValue(decoding: try reader.bytes(tag), in: keyspace))
                case 3: hasMore = try reader.bool(tag)
                case 4: totalCount = Int(try reader.int64(tag))
                default: try reader.skip(tag)
                }
            }
        }
    }
}
