import EtcdAPI

/// Decides when a member accepts no more requests for the log, whatever their kind.
package struct Admission: Sendable {
    /// etcd's limit on how far a member may be behind what is committed. A member further behind could not answer in
    /// time, and each new request would wait longer than the last.
    package static let maximumLag: UInt64 = 5_000
    /// How many requests may wait for the log: about a second's work of a busy member.
    package static let maximumWaiting = 50_000

    /// The limits, which the simulator sets lower than a server does.
    package struct Limits: Sendable {
        package var lag = maximumLag
        package var waiting = maximumWaiting

        package init() {}
    }

    package var limits = Limits()
    /// The last index that the member knows to be committed.
    package var committed: UInt64
    /// The last index that it has applied.
    package var applied: UInt64

    package init(committed: UInt64, applied: UInt64) {
        self.committed = committed
        self.applied = applied
    }

    /// The error for a request that arrives while `waiting` others wait; nil if the request is accepted.
    package func refusal(waiting: Int) -> EtcdError? {
        let lag = committed > applied ? committed - applied : 0
        return lag > limits.lag || waiting >= limits.waiting ? .tooManyRequests : nil
    }
}
