extension Etcd {
    /// The leadership that this program has won.
    public struct Leadership: Sendable {
        let turn: Turn

        /// The key that stands for the leader.
        public var key: String { turn.key }
        /// A number that grows with each leader, as ``Lock/fencingToken`` does.
        public var fencingToken: Int { turn.revision }
        /// Holds as long as this program leads; for transactions.
        public var isHeld: Condition { turn.isHeld }

        /// Tells those who observe the leader another value.
        public func proclaim(_ value: some BytesConvertible) async throws {
            let result = try await turn.session.etcd.transaction(
                if: [isHeld], then: [.put(key, value, lease: turn.session.lease)])
            guard result.succeeded else { throw LeaseLostError(lease: turn.session.lease) }
        }

        /// Lets the next candidate lead. It survives failures as ``Lock/unlock()`` does.
        public func resign() async throws { try await turn.leave() }
    }
}

extension Etcd.Session {
    /// Stands for election and returns when it is won. `value` tells others who leads. It survives failures as
    /// ``lock(_:timeout:)`` does.
    ///
    /// The candidate is the session: if that leads already, the call proclaims `value` and returns the same leadership.
    public func campaign(_ election: String, value: some Etcd.BytesConvertible) async throws -> Etcd.Leadership {
        let (key, value) = (key(in: election), Bytes(value.etcdBytes))
        if isAlive, let revision = keys.claims.leadingRevision(of: Bytes(key)) {
            let present = Leadership(turn: Turn(session: self, key: key, revision: revision))
            do {
                try await present.proclaim(value)
                return present
            } catch is LeaseLostError {
                // Somebody has deleted the key.
                try await present.resign()
            }
        }
        let turn = try await Turn.take(self, key: key, behind: election + "/", value: value)
        keys.claims.setLeads(true, Bytes(key), revision: turn.revision)
        return Leadership(turn: turn)
    }
}

extension Etcd {
    /// Waits until this program leads, and does `body` then. The leadership ends with it.
    ///
    ///     try await etcd.withLeadership("scheduler", value: hostName) { _ in try await schedule() }
    ///
    /// If the leadership is lost meanwhile, the task of `body` is cancelled, and the call throws ``LeaseLostError``.
    nonisolated(nonsending) public func withLeadership<Result>(
        _ election: String, value: some BytesConvertible, session duration: Duration = Session.defaultDuration,
        _ body: nonisolated(nonsending) (Leadership) async throws -> Result
    ) async throws -> Result {
        let value = Bytes(value.etcdBytes)
        return try await withSession(duration) { try await body(try await $0.campaign(election, value: value)) }
    }

    /// The present leader's key with its value, or nil if nobody leads.
    public func leader(of election: String) async throws -> KeyValue? {
        try await read(.oldest(below: election + "/")).first
    }

    /// Follows who leads: the present leader, and each later one or later value. Who takes long to look gets the newest. After
    /// its first answer it survives timeouts, elections and compactions.
    public func leaders(of election: String) -> Leaders { Leaders(etcd: self, election: election) }
}

extension Etcd {
    /// The leaders of an election, one after the other: ``Etcd/leaders(of:)``.
    public struct Leaders: AsyncSequence, Sendable {
        /// Gives the leaders.
        public struct Iterator: AsyncIteratorProtocol {
            let etcd: Etcd
            let election: String
            private var hasAnswer = false
            /// The leader that was given last.
            private var last: KeyValue?

            init(etcd: Etcd, election: String) {
                self.etcd = etcd
                self.election = election
            }

            public mutating func next() async throws -> KeyValue? {
                let line = election + "/"
                while true {
                    let listing = try await etcd.retrying(if: { hasAnswer && Etcd.isWorthRetrying($0) }) {
                        try await etcd.read(.oldest(below: line))
                    }
                    hasAnswer = true
                    if let leader = listing.first, leader != last {
                        last = leader
                        return leader
                    }
                    // Nobody else can lead before the leader's key changes.
                    try await etcd.waitForChange(
                        of: listing.first.map { .key($0.key) } ?? .prefix(line), after: listing.header.revision)
                }
            }
        }

        let etcd: Etcd
        let election: String

        public func makeAsyncIterator() -> Iterator { Iterator(etcd: etcd, election: election) }
    }
}
