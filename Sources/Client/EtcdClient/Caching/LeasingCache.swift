package import EtcdMessages
internal import EtcdWireFormat
internal import Synchronization

extension Etcd {
    /// Reads from memory what no other program writes: ``Etcd/leasingCache(_:session:)``.
    ///
    /// Whoever reads a key takes it into possession, by a key below `prefix` that is bound to a session. From then on, reads need no
    /// member, and are as good as linearizable ones. Who wants to write a key that another one possesses asks for it back first. So all
    /// programs that write such keys must do it through a leasing cache with the same prefix; that of etcd's own client is one, too.
    /// It possesses up to 20,000 keys.
    public final class LeasingCache: Sendable {
        private struct Possession {
            /// The session that it is bound to, which has a claim on its mark.
            let holder: SessionKeys
            /// The revision at which it was taken.
            var revision: Int
            /// What the key is, unless a write has made that unsure.
            var pair: KeyValue?
            /// Who said so.
            var header: ResponseHeader
            var isSure = true
            /// How many writes are under way, and how many there have been.
            var openWrites = 0
            var writes = 0
        }

        private struct State {
            var session: Session?
            var possessions: [Bytes: Possession] = [:]
        }

        /// What another program writes into the key of a possession that it asks for.
        private static let request: Bytes = "REVOKE"

        /// Each possession costs a key, a watch and a task, some 5 kB here. Further keys are read from the cluster.
        private static let mostPossessions = 20_000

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
            // Nobody answers for the possessions any more.
            if let session = state.withLock({ $0.session }) { etcd.spawn { _ = try? await session.close() } }
        }

        private func mark(_ key: Bytes) -> Bytes { Bytes(prefix + key.array) }

        // MARK: Reading

        /// The key with its value, or nil if it does not exist.
        public func get(_ key: some BytesConvertible) async throws -> KeyValue? {
            try await find(Bytes(key.etcdBytes)).pair
        }

        /// The key, and who said last what it is.
        package func find(_ key: Bytes) async throws -> (pair: KeyValue?, header: ResponseHeader) {
            if let possession = state.withLock({ $0.possessions[key] }), possession.holder.end.value == nil {
                return possession.isSure ? (possession.pair, possession.header) : try await refresh(key, possession)
            }
            try Task.checkCancellation()
            guard state.withLock({ $0.possessions.count < Self.mostPossessions }) else { return try await read(key) }
            let (holder, own) = (try await session().keys, mark(key))
            guard holder.claims.tryClaim(own) else { return try await read(key) }
            let result: TransactionResult
            do {
                result = try await holder.create(
                    own,
                    by: Transaction(
                        // A key with a lease may end without anyone asking for it.
                        if: [.missing(own), .lease(key) == nil], then: [.get(key), .put(own, "", lease: holder.lease)],
                        else: [.get(key), .get(own)]))
            } catch {
                holder.claims.release(own)
                guard error is LeaseLostError else { throw error }
                return try await read(key)
            }
            let pair = result.results.first?.pairs.first
            if result.succeeded {
                keep(key, Possession(holder: holder, revision: result.revision, pair: pair, header: result.header))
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

        /// Reads a possession that this cache has written.
        private func refresh(_ key: Bytes, _ before: Possession) async throws -> (KeyValue?, ResponseHeader) {
            let (pair, header) = try await read(key)
            // What was read is the newest if no write was under way meanwhile.
            guard before.openWrites == 0, pair?.lease == nil else { return (pair, header) }
            state.withLock { state in
                guard let now = state.possessions[key], now.revision == before.revision, now.writes == before.writes
                else { return }
                state.possessions[key]?.pair = pair
                state.possessions[key]?.header = header
                state.possessions[key]?.isSure = true
            }
            return (pair, header)
        }

        /// Keeps a possession until another program asks for it, or it cannot be known whether one does.
        private func keep(_ key: Bytes, _ possession: Possession) {
            let (holder, own, revision) = (possession.holder, mark(key), possession.revision)
            holder.claims.bind(own, to: revision)
            state.withLock { if holder.end.value == nil { $0.possessions[key] = possession } }
            etcd.spawn { [weak self] in
                try? await holder.etcd.waitForChange(of: .key(own), after: revision)
                self?.forget(key, revision: revision)
                try? await holder.delete(own, revision: revision, insisting: true)
            }
        }

        private func forget(_ key: Bytes, revision: Int) {
            state.withLock { if $0.possessions[key]?.revision == revision { $0.possessions[key] = nil } }
        }

        /// Lets go of a possession. Its mark is deleted in the background.
        private func giveUp(_ key: Bytes, _ possession: Possession) {
            forget(key, revision: possession.revision)
            let (holder, own, revision) = (possession.holder, mark(key), possession.revision)
            etcd.spawn { _ = try? await holder.delete(own, revision: revision, insisting: true) }
        }

        /// The session that possessions are bound to. When it ends, all of them are lost.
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

        /// Writes a key, after whoever possesses it has given it back.
        @discardableResult
        public func put(_ key: some BytesConvertible, _ value: some BytesConvertible) async throws -> Int {
            try await write(Bytes(key.etcdBytes), .put(key, value))
        }

        /// Deletes a key, after whoever possesses it has given it back.
        @discardableResult
        public func delete(_ key: some BytesConvertible) async throws -> Int {
            try await write(Bytes(key.etcdBytes), .delete(key))
        }

        private func write(_ key: Bytes, _ operation: Operation) async throws -> Int {
            let own = mark(key)
            while true {
                let possession = state.withLock { state in
                    state.possessions[key]?.openWrites += 1
                    state.possessions[key]?.writes += 1
                    state.possessions[key]?.isSure = false
                    return state.possessions[key]
                }
                let revision = possession?.revision ?? 0
                defer {
                    state.withLock { state in
                        if revision > 0, state.possessions[key]?.revision == revision {
                            state.possessions[key]?.openWrites -= 1
                        }
                    }
                }
                // Nobody possesses the key, or this cache since `revision`.
                let result: TransactionResult
                do {
                    result = try await etcd.transaction(
                        if: [.createRevision(own) < revision + 1], then: [operation],
                        else: [.update(own, Self.request)])
                } catch {
                    // The write may still arrive, and would change the key behind this possession. A later one refuses it.
                    if let possession { giveUp(key, possession) }
                    throw error
                }
                if result.succeeded { return result.revision }
                try await etcd.waitForDeletion(of: own, after: result.revision)
            }
        }

        /// Does an operation of another program that writes `keys`, after whoever possesses one of them has given it back. Its keys are
        /// the cluster's, while `keys` are those of this client. Returns the encoded reply to it, without a header.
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

        /// Lets go of what this cache possesses of `keys`.
        private func giveBack(_ keys: [KeyRange]) async throws {
            let own = state.withLock { state in
                guard keys.allSatisfy(\.end.isEmpty) else {
                    return state.possessions.filter { key, _ in keys.contains { $0.contains(key) } }
                }
                return keys.reduce(into: [:]) { $0[$1.start] = state.possessions[$1.start] }
            }
            for (key, possession) in own.sorted(by: { $0.key < $1.key }) {
                let (mark, revision) = (mark(key), possession.revision)
                forget(key, revision: revision)
                // The task that keeps the possession sees this, or the next request, and finishes the job.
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
    /// A cache whose possessions are noted below `prefix`. After this program has died, others wait for `duration`.
    public func leasingCache(
        _ prefix: some BytesConvertible, session duration: Duration = Session.defaultDuration
    ) -> LeasingCache {
        LeasingCache(self, prefix: prefix.etcdBytes, duration: duration)
    }
}
