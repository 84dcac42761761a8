internal import EtcdMessages

extension Etcd {
    /// An operation in a transaction.
    public struct Operation: Sendable {
        enum Kind: Sendable {
            case read(Read)
            case put(key: [UInt8], value: [UInt8]?, lease: LeaseID?, keepsLease: Bool, previous: Bool)
            case delete(KeyRange, previous: Bool)
            indirect case transaction(Transaction)
        }

        let kind: Kind

        /// Reads one key.
        public static func get(_ key: some BytesConvertible) -> Operation { .read(Read(.key(key))) }

        /// Reads a range of keys.
        public static func list(_ keys: KeyRange) -> Operation { .read(Read(keys)) }

        /// Reads with all of etcd's options.
        public static func read(_ read: Read) -> Operation { Operation(kind: .read(read)) }

        /// Writes one key, attached to `lease` if there is one.
        public static func put(
            _ key: some BytesConvertible, _ value: some BytesConvertible, lease: LeaseID? = nil,
            returningPrevious: Bool = false
        ) -> Operation {
            Operation(
                kind: .put(
                    key: key.etcdBytes, value: value.etcdBytes, lease: lease, keepsLease: false,
                    previous: returningPrevious))
        }

        /// Updates the value of an existing key, keeping its lease.
        public static func update(
            _ key: some BytesConvertible, _ value: some BytesConvertible, returningPrevious: Bool = false
        ) -> Operation {
            Operation(
                kind: .put(
                    key: key.etcdBytes, value: value.etcdBytes, lease: nil, keepsLease: true,
                    previous: returningPrevious))
        }

        /// Attaches an existing key to `lease`, or detaches it, keeping its value.
        public static func attach(_ key: some BytesConvertible, to lease: LeaseID?) -> Operation {
            Operation(kind: .put(key: key.etcdBytes, value: nil, lease: lease, keepsLease: false, previous: false))
        }

        /// Deletes one key.
        public static func delete(_ key: some BytesConvertible, returningPrevious: Bool = false) -> Operation {
            .delete(.key(key), returningPrevious: returningPrevious)
        }

        /// Deletes a range of keys.
        public static func delete(_ keys: KeyRange, returningPrevious: Bool = false) -> Operation {
            Operation(kind: .delete(keys, previous: returningPrevious))
        }

        /// A nested transaction.
        public static func transaction(_ transaction: Transaction) -> Operation {
            Operation(kind: .transaction(transaction))
        }

        func request(in keyspace: Namespace) -> RequestOp {
            switch kind {
            case .read(let read): .range(read.request(in: keyspace))
            case .put(let key, let value, let lease, let keepsLease, let previous):
                .put(
                    PutRequest(
                        keyspace.full(key), value, lease: lease, keepsLease: keepsLease, previous: previous))
            case .delete(let keys, let previous):
                .deleteRange(DeleteRangeRequest(keyspace.full(keys), previous: previous))
            case .transaction(let transaction): .txn(transaction.request(in: keyspace))
            }
        }
    }
}

extension PutRequest {
    /// A put of `key`; without a value it keeps the current one.
    init(_ key: [UInt8], _ value: [UInt8]?, lease: LeaseID?, keepsLease: Bool = false, previous: Bool) {
        self.init(key: key, value: value ?? [], lease: lease?.rawValue ?? 0)
        ignoreValue = value == nil
        ignoreLease = keepsLease
        prevKV = previous
    }
}

extension DeleteRangeRequest {
    init(_ keys: KeyRange, previous: Bool) {
        self.init(key: keys.start.array, rangeEnd: keys.end.array)
        prevKV = previous
    }
}
