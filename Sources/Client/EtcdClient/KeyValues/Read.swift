internal import EtcdMessages
internal import EtcdWireFormat

extension Etcd {
    /// A read of some keys, with everything that etcd lets one ask.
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

        /// The order of the answer.
        public enum Order: Sendable {
            case ascending(by: Field)
            case descending(by: Field)
        }

        /// What is read of each key.
        public enum Content: Sendable {
            /// Keys with their values.
            case pairs
            /// Keys alone.
            case keys
            /// Nothing but the number of keys.
            case count
        }

        /// How fresh the answer is.
        public enum Consistency: Sendable {
            /// It has every write that was acknowledged before the read began.
            case linearizable
            /// It is what the asked member knows, which may be old. It needs no quorum, so that it is answered when there is none.
            case serializable
        }

        /// The keys.
        public var keys: KeyRange
        /// The revision at which to read; the newest if `nil`.
        public var revision: Int?
        /// The most pairs to return; all if `nil`.
        public var limit: Int?
        public var order = Order.ascending(by: .key)
        public var content = Content.pairs
        public var consistency = Consistency.linearizable
        /// Leaves out keys that were last changed at other revisions.
        public var modified: ClosedRange<Int>?
        /// Leaves out keys that were created at other revisions.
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
            // It is the order of the store, which needs no sorting.
            case .ascending(by: .key): break
            case .ascending(by: let field): (request.sortOrder, request.sortTarget) = (.ascend, field.target)
            case .descending(by: let field): (request.sortOrder, request.sortTarget) = (.descend, field.target)
            }
            request.serializable = consistency == .serializable
            request.keysOnly = content == .keys
            request.countOnly = content == .count
            // A bound of 0 means none to etcd, and no key has such a revision.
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
    /// The keys that a read found.
    public struct Listing: Sendable, RandomAccessCollection {
        /// Who answered. ``ResponseHeader/revision`` is the store's when it did.
        public internal(set) var header = ResponseHeader()
        /// The pairs in the order asked for.
        public internal(set) var pairs: [KeyValue] = []
        /// How many keys there are, with those that the limit left out.
        public internal(set) var totalCount = 0
        /// Whether the limit left keys out.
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
