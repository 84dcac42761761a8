/// Asks the leader for its commit index, so that a follower's backup knows how late it applies entries. Nothing else tells it:
/// appends that wait on a slow link carry an old index, and heartbeats none beyond the follower's own log.
///
/// A probe is a ReadIndex request whose context has the time at which it was sent, so clients' reads never wait for one.
struct CommitProbes {
    /// In an election timeout, which is how late an entry may be applied and still be dated well.
    private static let probesPerTimeout: Int64 = 4
    /// Longer than the contexts of reads.
    private static let contextLength = 24

    /// Tells this run's probes from those of one with another monotonic clock.
    private var run: UInt64?
    private var dueAt = Int64.min

    /// The context of the probe to send now, if one is due. It differs between members, as etcd requires.
    mutating func context(now: Int64, member: UInt64, electionTimeout: Int64, newID: () -> UInt64) -> [UInt8]? {
        guard now >= dueAt else { return nil }
        dueAt = now + max(1, electionTimeout / Self.probesPerTimeout)
        let id = run ?? newID()
        run = id
        return [id, member, UInt64(bitPattern: now)].flatMap { withUnsafeBytes(of: $0.bigEndian) { [UInt8]($0) } }
    }

    static func isProbe(_ context: [UInt8]) -> Bool { context.count == contextLength }

    /// When the probe with `context` was sent; nil if it is not this run's.
    func sendingTime(of context: [UInt8]) -> Int64? {
        func number(_ bytes: ArraySlice<UInt8>) -> UInt64 { bytes.reduce(0) { $0 << 8 | UInt64($1) } }
        return number(context.prefix(8)) == run ? Int64(bitPattern: number(context.suffix(8))) : nil
    }
}
