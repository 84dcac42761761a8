internal import EtcdMessages
internal import EtcdWireFormat

extension Etcd {
    // MARK: Reading

    /// The key with its value, or nil if it does not exist.
    public func get(
        _ key: some BytesConvertible, at revision: Int? = nil, consistency: Read.Consistency = .linearizable
    ) async throws -> KeyValue? {
        var read = Read(.key(key))
        read.revision = revision
        read.consistency = consistency
        return try await self.read(read).first
    }

    /// The value of a key, read as JSON, or nil if it does not exist.
    public func get<Value: Decodable>(_ key: some BytesConvertible, as type: Value.Type) async throws -> Value? {
        try await get(key)?.value.decoded(as: type)
    }

    /// The pairs in a range, in key order.
    public func list(
        _ keys: KeyRange, limit: Int? = nil, at revision: Int? = nil, consistency: Read.Consistency = .linearizable
    ) async throws -> Listing {
        var read = Read(keys)
        read.limit = limit
        read.revision = revision
        read.consistency = consistency
        return try await self.read(read)
    }

    /// The number of keys in a range.
    public func count(_ keys: KeyRange) async throws -> Int {
        var read = Read(keys)
        read.content = .count
        return try await self.read(read).totalCount
    }

    /// Reads with all of etcd's options.
    public func read(_ read: Read) async throws -> Listing {
        try await inOrder(\.header) {
            let reply = try await call(.range, isRepeatable: true) { read.request(in: keyspace).encode(into: &$0) }
            return try reply.read { bytes throws(WireError) in try Listing(decoding: bytes, in: keyspace) }
        }
    }

    // MARK: Writing

    /// Writes one key, attached to `lease` if there is one.
    @discardableResult
    public func put(
        _ key: some BytesConvertible, _ value: some BytesConvertible, lease: LeaseID? = nil,
        returningPrevious: Bool = false
    ) async throws -> PutResult {
        try await put(
            PutRequest(keyspace.full(key.etcdBytes), value.etcdBytes, lease: lease, previous: returningPrevious))
    }

    /// Writes `value` as JSON.
    @discardableResult
    public func put(
        _ key: some BytesConvertible, json value: some Encodable, lease: LeaseID? = nil
    ) async throws -> PutResult {
        try await put(key, try Bytes(json: value), lease: lease)
    }

    /// Updates the value of an existing key, keeping its lease.
    @discardableResult
    public func update(
        _ key: some BytesConvertible, _ value: some BytesConvertible, returningPrevious: Bool = false
    ) async throws -> PutResult {
        try await put(
            PutRequest(
                keyspace.full(key.etcdBytes), value.etcdBytes, lease: nil, keepsLease: true, previous: returningPrevious
            ))
    }

    /// Attaches an existing key to `lease`, or detaches it, keeping its value.
    @discardableResult
    public func attach(_ key: some BytesConvertible, to lease: LeaseID?) async throws -> PutResult {
        try await put(PutRequest(keyspace.full(key.etcdBytes), nil, lease: lease, previous: false))
    }

    private func put(_ request: PutRequest) async throws -> PutResult {
        let reply = try await call(.put) { request.encode(into: &$0) }
        return try reply.read { bytes throws(WireError) in try PutResult(decoding: bytes, in: keyspace) }
    }

    /// Deletes one key.
    @discardableResult
    public func delete(_ key: some BytesConvertible, returningPrevious: Bool = false) async throws -> DeleteResult {
        try await delete(.key(key), returningPrevious: returningPrevious)
    }

    /// Deletes a range of keys.
    @discardableResult
    public func delete(_ keys: KeyRange, returningPrevious: Bool = false) async throws -> DeleteResult {
        let reply = try await call(.deleteRange) {
            DeleteRangeRequest(keyspace.full(keys), previous: returningPrevious).encode(into: &$0)
        }
        return try reply.read { bytes throws(WireError) in try DeleteResult(decoding: bytes, in: keyspace) }
    }

    // MARK: Transactions

    /// Atomically runs `operations` if all `conditions` hold, and otherwise `alternatives`.
    ///
    ///     let result = try await etcd.transaction(
    ///         if: [.missing("owner")], then: [.put("owner", "me", lease: lease)], else: [.get("owner")])
    @discardableResult
    public func transaction(
        if conditions: [Condition] = [], then operations: [Operation], else alternatives: [Operation] = []
    ) async throws -> TransactionResult {
        try await commit(Transaction(if: conditions, then: operations, else: alternatives))
    }

    /// Commits `transaction`.
    @discardableResult
    public func commit(_ transaction: Transaction) async throws -> TransactionResult {
        guard transaction.isReadOnly else { return try await commit(transaction, isRepeatable: false) }
        if transaction.operations.isEmpty, transaction.alternatives.isEmpty,
            let keys = transaction.conditions.first?.keys
        {
            // etcd treats a transaction without operations as serializable, so a lagging member could report a lost
            // lock as held.
            var read = Read(.key(keys.start))
            read.content = .count
            var result = try await commit(Transaction(if: transaction.conditions, then: [.read(read)]))
            result.results = []
            return result
        }
        // A read-only transaction can be retried like any read.
        return try await inOrder(\.header) { try await commit(transaction, isRepeatable: true) }
    }

    /// Commits `transaction`. If it is repeatable, it is retried when a response is lost.
    func commit(_ transaction: Transaction, isRepeatable: Bool) async throws -> TransactionResult {
        let reply = try await call(.txn, isRepeatable: isRepeatable) {
            transaction.request(in: keyspace).encode(into: &$0)
        }
        return try reply.read { bytes throws(WireError) in try TransactionResult(decoding: bytes, in: keyspace) }
    }

    // MARK: History

    /// Compacts the history before `revision`. With `waiting`, it returns once the space is free for new writes.
    public func compact(at revision: Int, waiting: Bool = false) async throws {
        _ = try await call(.compact, timeout: waiting ? .some(nil) : .none) {
            CompactionRequest(revision: Int64(revision), physical: waiting).encode(into: &$0)
        }
    }
}

extension Etcd.Transaction {
    /// Whether neither branch writes.
    fileprivate var isReadOnly: Bool {
        (operations + alternatives).allSatisfy {
            switch $0.kind {
            case .read: true
            case .put, .delete: false
            case .transaction(let inner): inner.isReadOnly
            }
        }
    }
}
