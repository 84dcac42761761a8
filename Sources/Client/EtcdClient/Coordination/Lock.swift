extension Etcd {
    /// A lock that this program holds.
    public struct Lock: Sendable {
        let turn: Turn

        /// The key that stands for the lock.
        public var key: String { turn.key }

        /// A number that grows with each holder. Send it along with what the lock protects, and refuse there whatever has a lower one
        /// than was seen before: a holder that was paused for long may not know that it has lost the lock.
        public var fencingToken: Int { turn.revision }

        /// Holds as long as the lock does. A transaction with it cannot come too late.
        ///
        ///     try await etcd.transaction(if: [lock.isHeld], then: [.put("balance", "70")])
        public var isHeld: Condition { turn.isHeld }

        /// Gives the lock to the next who waits.
        ///
        /// It tries until that is known to be done or the session is lost, and goes on in the background if the task is cancelled. If
        /// the cluster refuses it, the lock is still held. A second call does nothing.
        public func unlock() async throws { try await turn.leave() }
    }
}

extension Etcd.Session {
    /// Waits for a lock and takes it. After `timeout` it gives up and throws ``EtcdError/deadlineExceeded``.
    ///
    /// It keeps its place through timeouts, elections and compactions, and throws ``Etcd/LeaseLostError`` when the session is lost.
    /// Whenever it throws, it leaves the line: it waits a few seconds for that, and then goes on in the background.
    ///
    /// Tasks of one session exclude each other like those of different ones, so a task that holds the lock must not ask for it again.
    public func lock(_ name: String, timeout: Duration? = nil) async throws -> Etcd.Lock {
        Lock(turn: try await Turn.take(self, key: key(in: name), behind: name + "/", timeout: timeout))
    }

    /// Takes a lock if nobody has it or waits for it, in this session or another; otherwise returns nil at once.
    public func tryLock(_ name: String) async throws -> Etcd.Lock? {
        try await Turn.takeIfFree(self, key: key(in: name), behind: name + "/").map(Lock.init)
    }
}

extension Etcd {
    /// Does `body` while no other program in the cluster holds the lock.
    ///
    ///     try await etcd.withLock("reports") { lock in
    ///         try await writeReport(token: lock.fencingToken)
    ///     }
    ///
    /// If the lock is lost meanwhile, because no member could be reached for long, the task of `body` is cancelled, and the call
    /// throws ``LeaseLostError``. Programs with etcd's own client use the same lock by the same name.
    ///
    /// After `timeout` the call waits no longer and throws ``EtcdError/deadlineExceeded``. After this program has died, others wait
    /// for `duration`.
    nonisolated(nonsending) public func withLock<Result>(
        _ name: String, timeout: Duration? = nil, session duration: Duration = Session.defaultDuration,
        _ body: nonisolated(nonsending) (Lock) async throws -> Result
    ) async throws -> Result {
        try await withSession(duration) { session in try await body(try await session.lock(name, timeout: timeout)) }
    }
}
