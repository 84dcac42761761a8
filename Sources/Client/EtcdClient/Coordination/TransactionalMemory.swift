extension Etcd {
    /// The isolation level of ``Etcd/atomically(_:_:)``.
    public enum Isolation: Sendable {
        /// All reads are at one revision, and the commit fails if a key that was read or is written has changed since.
        case serializableSnapshot
        /// All reads are at one revision, and the commit fails if a key that was read has changed since.
        case serializable
        /// The commit fails if a key that was read has changed since, but reads may be at different revisions.
        case repeatableReads
        /// Reads see committed values; conflicts go unchecked.
        case readCommitted
    }
}

extension Etcd {
    /// One attempt's view of the keys in ``Etcd/atomically(_:_:)``. Writes are buffered until the attempt commits.
    public final class TransactionalMemory {
        private let etcd: Etcd
        private let isolation: Isolation
        /// The read set; nil for keys that did not exist.
        private var reads: [Bytes: KeyValue?]
        private var writes: [Bytes: Operation] = [:]
        private var written: [Bytes: Bytes?] = [:]
        /// The revision of the first read, which all later reads use.
        private var revision: Int?
        /// The values that the last failed commit returned, which saves reading them again.
        private var known: [Bytes: KeyValue?]

        init(_ etcd: Etcd, _ isolation: Isolation, known: (revision: Int, pairs: [Bytes: KeyValue?])? = nil) {
            self.etcd = etcd
            self.isolation = isolation
            self.known = known?.pairs ?? [:]
            revision = known?.revision
            reads = [:]
        }

        /// The value of a key, or nil if it does not exist. It reflects this attempt's own writes.
        nonisolated(nonsending) public func get(_ key: some BytesConvertible) async throws -> Bytes? {
            let key = Bytes(key.etcdBytes)
            if let value = written[key] { return value }
            return try await pair(key)?.value
        }

        /// The mod revision of a key, before this attempt.
        nonisolated(nonsending) public func revision(of key: some BytesConvertible) async throws -> Int? {
            try await pair(Bytes(key.etcdBytes))?.modRevision
        }

        /// Writes a key.
        public func put(_ key: some BytesConvertible, _ value: some BytesConvertible, lease: LeaseID? = nil) {
            let key = Bytes(key.etcdBytes)
            written[key] = .some(Bytes(value.etcdBytes))
            writes[key] = .put(key, value, lease: lease)
        }

        /// Deletes a key.
        public func delete(_ key: some BytesConvertible) {
            let key = Bytes(key.etcdBytes)
            written[key] = .some(nil)
            writes[key] = .delete(key)
        }

        private var hasOneRevision: Bool { isolation == .serializableSnapshot || isolation == .serializable }

        nonisolated(nonsending) private func pair(_ key: Bytes) async throws -> KeyValue? {
            if let pair = reads[key] { return pair }
            if let pair = known[key] {
                reads[key] = pair
                return pair
            }
            var read = Read(.key(key))
            // Where revisions may differ, a stale read costs another attempt at worst.
            if hasOneRevision { read.revision = revision } else { read.consistency = .serializable }
            let listing = try await etcd.read(read)
            revision = revision ?? listing.header.revision
            reads[key] = .some(listing.first)
            return listing.first
        }

        /// Commits the writes. Returns nil on success, or the keys' current values on a conflict.
        nonisolated(nonsending) func commit() async throws -> (revision: Int, pairs: [Bytes: KeyValue?])? {
            var conditions: [Condition] = []
            let keys = reads.keys.sorted()
            let writes = writes.sorted { $0.key < $1.key }
            if isolation != .readCommitted {
                for key in keys { conditions.append(.modRevision(key) == (reads[key] ?? nil)?.modRevision ?? 0) }
            }
            if isolation == .serializableSnapshot, let revision {
                for (key, _) in writes where reads[key] == nil { conditions.append(.modRevision(key) < revision + 1) }
            }
            let result = try await etcd.transaction(
                if: conditions, then: writes.map(\.value), else: keys.map { .get($0) })
            if result.succeeded { return nil }
            let pairs = zip(keys, result.results).map { ($0, $1.pairs.first) }
            return (result.revision, Dictionary(uniqueKeysWithValues: pairs))
        }
    }
}

extension Etcd {
    /// Runs `body` as one atomic transaction (software transactional memory), retrying it on every conflict.
    ///
    ///     try await etcd.atomically { keys in
    ///         let balance = Int(try await keys.get("anna")?.string ?? "") ?? 0
    ///         keys.put("anna", "\(balance - 30)")
    ///     }
    ///
    /// `body` should do nothing but read and write keys: it may run several times.
    @discardableResult
    nonisolated(nonsending) public func atomically<Result>(
        _ isolation: Isolation = .serializableSnapshot,
        _ body: nonisolated(nonsending) (TransactionalMemory) async throws -> Result
    ) async throws -> Result {
        var memory = TransactionalMemory(self, isolation)
        while true {
            let result = try await body(memory)
            guard let known = try await memory.commit() else { return result }
            try Task.checkCancellation()
            memory = TransactionalMemory(self, isolation, known: known)
        }
    }
}
