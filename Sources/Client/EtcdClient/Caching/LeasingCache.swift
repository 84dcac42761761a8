package import EtcdMessages
internal import EtcdWireFormat
internal import Synchronization

extension Etcd {
    /// Serves linearizable reads from memory: ``Etcd/leasingCache(_:session:)``.
    ///
    /// Reading a key makes the cache its owner, recorded by a key under `prefix` that is bound to a session. Later
    /// reads need no member and are still linearizable. A writer first revokes the owner's claim, so every program that
    /// writes these keys must use a leasing cache with the same prefix; that of etcd's Go client is compatible. A cache
    /// owns up to 20,000 keys.
    public final class LeasingCache: Sendable {
        private struct Ownership {
            /// The session that it is bound to, which has claimed its ownership key.
            let holder: SessionKeys
            /// The revision at which it was acquired.
            var revision: Int
            /// The cached pair, unless a write has invalidated it.
            var pair: KeyValue?
            /// The header of the response that it came from.
            var header: ResponseHeader
            var isSure = true
            /// The number of writes in flight, and in total.
            var openWrites = 0
            var writes = 0
        }

        private struct State {
            var session: Session?
            var owned: [Bytes: Ownership] = [:]
        }

        /// The value that another program writes to an ownership key to revoke it.
        private static let request: Bytes = "REVOKE"

        /// Each owned key costs an ownership key, a watch and a task, about 5 kB here. Further keys are read from the
        /// cluster.
        private static let maximumOwnedKeys = 20_000

        private let etcd: Etcd
        private let prefix: [UInt8]
        private let duration: Duration
        private let state = Mutex(State())

        init(_ etcd: Etcd, prefix: [UInt8], duration: Duration) {
            self.etcd = etcd
            self.prefix = prefix
            self.duration = duration
        }

        deinit {
            // Nobody is left to honour revocations.
            if let session = state.withLock({ $0.session }) { etcd.spawn { _ = try? await session.close() } }
        }

        private func mark(_ key: Bytes) -> Bytes { Bytes(prefix + key.array) }

        // MARK: Reading

        /// The key with its value, or nil if it does not exist.
        public func get(_ key: some BytesConvertible) async throws -> KeyValue? {
            try await find(Bytes(key.etcdBytes)).pair
        }

        /// The pair, and the header of the response that it came from.
        package func find(_ key: Bytes) async throws -> (pair: KeyValue?, header: ResponseHeader) {
            if let ownership = state.withLock({ $0.owned[key] }), ownership.holder.end.value == nil {
                return ownership.isSure ? (ownership.pair, ownership.header) : try await refresh(key, ownership)
            }
            try Task.checkCancellation()
            guard state.withLock({ $0.owned.count < Self.maximumOwnedKeys }) else { return try await read(key) }
            let (holder, own) = (try await session().keys, mark(key))
            guard holder.claims.tryClaim(own) else { return try await read(key) }
            let result: TransactionResult
            do {
                result = try await holder.create(
                    own,
                    by: Transaction(
                        // A key with a lease may expire without a revocation.
                        if: [.missing(own), .lease(key) == nil], then: [.get(key), .put(own, "", lease: holder.lease)],
                        else: [.get(key), .get(own)]))
            } catch {
                holder.claims.release(own)
                guard error is LeaseLostError else { throw error }
                return try await read(key)
            }
            let pair = result.results.first?.pairs.first
            if result.succeeded {
                keep(key, Ownership(holder: holder, revision: result.revision, pair: pair, header: result.header))
            } else {
                holder.claims.release(own)
                if result.results.last?.pairs.first?.lease == holder.lease { holder.sweep(own) }
            }
            return (pair, result.header)
        }

        private func read(_ key: Bytes) async throws -> (pair: KeyValue?, header: ResponseHeader) {
            let listing = try await etcd.list(.key(key))
            return (listing.first, listing.header)
        }

        /// Reloads an owned key that this cache has written.
        private func refresh(_ key: Bytes, _ before: Ownership) async throws -> (KeyValue?, ResponseHeader) {
            let (pair, header) = try await read(key)
            // The read is current if no write was in flight meanwhile.
            guard before.openWrites == 0, pair?.lease == nil else { return (pair, header) }
            state.withLock { state in
                guard let now = state.owned[key], now.revision == before.revision, now.writes == before.writes
                else { return }
                state.owned[key]?.pair = pair
                state.owned[key]?.header = header
                state.owned[key]?.isSure = true
            }
            return (pair, header)
        }

        /// Owns a key until another program revokes it, or a revocation could go unnoticed.
        private func keep(_ key: Bytes, _ ownership: Ownership) {
            let (holder, own, revision) = (ownership.holder, mark(key), ownership.revision)
            holder.claims.bind(own, to: revision)
            state.withLock { if holder.end.value == nil { $0.owned[key] = ownership } }
            etcd.spawn { [weak self] in
                try? await holder.etcd.waitForChange(of: .key(own), after: revision)
                self?.forget(key, revision: revision)
                try? await holder.delete(own, revision: revision, retriesRejections: true)
            }
        }

        private func forget(_ key: Bytes, revision: Int) {
            state.withLock { if $0.owned[key]?.revision == revision { $0.owned[key] = nil } }
        }

        /// Gives up an owned key. Its ownership key is deleted in the background.
        private func giveUp(_ key: Bytes, _ ownership: Ownership) {
            forget(key, revision: ownership.revision)
            let (holder, own, revision) = (ownership.holder, mark(key), ownership.revision)
            etcd.spawn { _ = try? await holder.delete(own, revision: revision, retriesRejections: true) }
        }

        /// The session that ownership is bound to. When it ends, all owned keys are lost.
        private func session() async throws -> Session {
            if let session = state.withLock({ $0.session }), session.isAlive { return session }
            let new = try await etcd.session(duration)
            let session = state.withLock { state in
                if let session = state.session, session.isAlive { return session }
                state = State(session: new)
                return new
            }
            if session !== new { try? await new.close() }
            return session
        }

        // MARK: Writing

        /// Writes a key, first revoking any other owner's claim.
        @discardableResult
        public func put(_ key: some BytesConvertible, _ value: some BytesConvertible) async throws -> Int {
            try await write(Bytes(key.etcdBytes), .put(key, value))
        }

        /// Deletes a key, first revoking any other owner's claim.
        @discardableResult
        public func delete(_ key: some BytesConvertible) async throws -> Int {
            try await write(Bytes(key.etcdBytes), .delete(key))
        }

        private func write(_ key: Bytes, _ operation: Operation) async throws -> Int {
            let own = mark(key)
            while true {
                let ownership = state.withLock { state in
                    state.owned[key]?.openWrites += 1
                    state.owned[key]?.writes += 1
                    state.owned[key]?.isSure = false
                    return state.owned[key]
                }
                let revision = ownership?.revision ?? 0
                defer {
                    state.withLock { state in
                        if revision > 0, state.owned[key]?.revision == revision {
                            state.owned[key]?.openWrites -= 1
                        }
                    }
                }
                // The key has no owner, or this cache has owned it since `revision`.
                let result: TransactionResult
                do {
                    result = try await etcd.transaction(
                        if: [.createRevision(own) < revision + 1], then: [operation],
                        else: [.update(own, Self.request)])
                } catch {
                    // The write may still arrive and change the key behind the cache's back. Any later ownership makes
                    // its condition fail.
                    if let ownership { giveUp(key, ownership) }
                    throw error
                }
                if result.succeeded { return result.revision }
                try await etcd.waitForDeletion(of: own, after: result.revision)
            }
        }

        /// Performs another program's operation that writes `keys`, first revoking their owners' claims. The operation
        /// has the cluster's full keys, while `keys` are in this client's namespace. Returns the encoded response
        /// without its header.
        package func perform(
            _ operation: RequestOp, writing keys: [KeyRange]
        ) async throws -> (reply: [UInt8], header: ResponseHeader) {
            let marks = keys.map { Namespace(prefix: prefix).full($0) }
            while true {
                try await giveBack(keys)
                let request = TxnRequest(
                    compare: marks.map { ((.createRevision(ofAll: $0) == 0) as Condition).request(in: etcd.keyspace) },
                    success: [operation], failure: marks.map { Operation.list($0).request(in: etcd.keyspace) })
                let reply = try await etcd.call(.txn) { request.encode(into: &$0) }
                let result = try reply.read { bytes throws(WireError) in
                    try TransactionResult(decoding: bytes, in: etcd.keyspace)
                }
                if result.succeeded { return (try Self.firstResponse(in: reply), result.header) }
                for mark in result.results.flatMap(\.pairs) {
                    let asked = try await etcd.transaction(
                        if: [.exists(mark.key)], then: [.update(mark.key, Self.request)])
                    if asked.succeeded { try await etcd.waitForDeletion(of: mark.key, after: asked.revision) }
                }
            }
        }

        /// Gives up those of `keys` that this cache owns.
        private func giveBack(_ keys: [KeyRange]) async throws {
            let own = state.withLock { state in
                guard keys.allSatisfy(\.end.isEmpty) else {
                    return state.owned.filter { key, _ in keys.contains { $0.contains(key) } }
                }
                return keys.reduce(into: [:]) { $0[$1.start] = state.owned[$1.start] }
            }
            for (key, ownership) in own.sorted(by: { $0.key < $1.key }) {
                let (mark, revision) = (mark(key), ownership.revision)
                forget(key, revision: revision)
                // The task that keeps the ownership sees this, or the next revocation, and cleans up.
                try await etcd.transaction(if: [.createRevision(mark) == revision], then: [.delete(mark)])
            }
        }

        /// The response to the first operation of a transaction, without its header.
        private static func firstResponse(in reply: [UInt8]) throws -> [UInt8] {
            try reply.read { bytes throws(WireError) in
                var reader = WireReader(bytes)
                while let tag = try reader.next() {
                    guard tag.field == 3 else {
                        try reader.skip(tag)
                        continue
                    }
                    var operation = WireReader(try reader.bytes(tag))
                    guard let kind = try operation.next() else { break }
                    let response = try operation.bytes(kind)
                    var fields = WireReader(response)
                    var result: [UInt8] = []
                    var start = 0
                    while let tag = try fields.next() {
                        try fields.skip(tag)
                        if tag.field != 1 { result += response[start..<fields.offset] }
                        start = fields.offset
                    }
                    return result
                }
                return []
            }
        }
    }
}

extension Etcd {
    /// A leasing cache that records ownership under `prefix`. If this program dies, writers wait up to `duration`.
    public func leasingCache(
        _ prefix: some BytesConvertible, session duration: Duration = Session.defaultDuration
    ) -> LeasingCache {
        LeasingCache(self, prefix: prefix.etcdBytes, duration: duration)
    }
}
