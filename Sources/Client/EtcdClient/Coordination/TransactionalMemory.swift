extension Etcd {
    /// How transactions that run at the same time may see each other.
    public enum Isolation: Sendable {
        /// All reads are of one revision, and neither what was read nor what is written has changed since.
        case serializableSnapshot
        /// All reads are of one revision, and what was read has not changed since.
        case serializable
        /// What was read has not changed since, but reads may be of different revisions.
        case repeatableReads
        /// Reads give what was written at some time.
        case readCommitted
    }
}

extension Etcd {
    /// The keys as one attempt of a transaction sees them: ``Etcd/atomically(_:_:)``. Writes reach etcd when the attempt ends.
    public final class TransactionalMemory {
        private let etcd: Etcd
        private let isolation: Isolation
        /// What was read, nil for keys that did not exist.
        private var reads: [Bytes: KeyValue?]
        private var writes: [Bytes: Operation] = [:]
        private var written: [Bytes: Bytes?] = [:]
        /// The revision of the first read, at which all others read, too.
        private var revision: Int?
        /// What the last attempt found at its end, which saves reading it again.
        private var known: [Bytes: KeyValue?]

        init(_ etcd: Etcd, _ isolation: Isolation, known: (revision: Int, pairs: [Bytes: KeyValue?])? = nil) {
            self.etcd = etcd
            self.isolation = isolation
            self.known = known?.pairs ?? [:]
            revision = known?.revision
            reads = [:]
        }

        /// The value of a key, or nil if it does not exist. What this attempt has written is seen, too.
        nonisolated(nonsending) public func get(_ key: some BytesConvertible) async throws -> Bytes? {
            let key = Bytes(key.etcdBytes)
            if let value = written[key] { return value }
            return try await pair(key)?.value
        }

        /// The revision of the last change of a key, before this attempt.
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
            // Where revisions may differ, an old one costs another attempt at worst.
            if hasOneRevision { read.revision = revision } else { read.consistency = .serializable }
            let listing = try await etcd.read(read)
            revision = revision ?? listing.header.revision
            reads[key] = .some(listing.first)
            return listing.first
        }

        /// Writes everything, unless others were faster. Returns nil if it went well, and otherwise what the keys are now.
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
    /// Reads and writes keys as if nobody else did: `body` is done again until nothing has come in between.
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
