extension Etcd {
    /// Kinds of events that a watch can do without.
    public enum LeftOutEvents: Sendable {
        case none, writes, deletions
    }

    /// Follows one key.
    ///
    ///     for try await event in try await etcd.watch("greeting") { print(event.kind, event.value) }
    ///
    /// When the call returns, the watch is there: it sees every later change. With `revision` it begins in the past, and with
    /// `previous` events say what the key was before.
    public func watch(
        _ key: some BytesConvertible, from revision: Int? = nil, previous: Bool = false,
        leavingOut: LeftOutEvents = .none
    ) async throws -> Watch {
        try await watch(.key(key), from: revision, previous: previous, leavingOut: leavingOut)
    }

    /// Follows some keys.
    public func watch(
        _ keys: KeyRange, from revision: Int? = nil, previous: Bool = false, leavingOut: LeftOutEvents = .none
    ) async throws -> Watch {
        let subject = WatchSession.Subject(
            keys: keyspace.full(keys), start: Int64(revision ?? 0), wantsPrevious: previous,
            leavesOutPuts: leavingOut == .writes, leavesOutDeletions: leavingOut == .deletions, namespace: keyspace)
        let (subscription, first) = try await WatchSubscription.begin(
            subject, owner: owner, within: limit ?? engine.configuration.timeout)
        return Watch(revision: first, subscription: subscription)
    }
}
