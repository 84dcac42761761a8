import EtcdClient

/// The member did not serve a watch.
package struct ReplayStalledError: Error, CustomStringConvertible {
    package var description: String { "the member did not serve a watch in time; try again, or ask another member" }
}

extension Inspector {
    /// How long a replay waits for a response that must come.
    private static let timeout = Duration.seconds(60)
    /// Three of the periods in which upstream etcd serves its unsynced watchers.
    private static let pause = Duration.milliseconds(300)
    /// How long it waits for one that may never come.
    private static let doubt = Duration.milliseconds(1_500)
    /// How fast upstream etcd reads its history, at the least, before it sends the first event.
    private static let revisionsPerSecond = 100_000
    /// How many revisions of its history upstream etcd sends at a time.
    private static let revisionsPerBatch = 1_000

    /// The revision of the last compaction, 0 if there was none. Only a watch is told that.
    func compactRevision(for keys: Etcd.KeyRange) async throws -> Int {
        do {
            _ = try await header(for: keys, at: 1)
            return 0
        } catch EtcdError.compacted {
            do {
                let watch = try await etcd.watch(.key(keys.start), from: 1)
                // Another member may serve the watch, and not have compacted yet.
                while let batch = try await Self.nextBatch(of: watch, within: Self.timeout) {
                    guard batch.events.isEmpty else { throw EtcdError.compacted }
                }
                throw ReplayStalledError()
            } catch let error as Etcd.WatchCompactedError {
                return error.revision
            }
        }
    }

    /// Visits the events after the revision `compacted` through `last`, in order. Returns whether they are known to be all.
    ///
    /// A watch does not say when it has caught up, and a busy member may leave it unserved while it serves others. So only the watch
    /// itself can prove it: by an event of `last` or later, or by a progress response that can be trusted. If the watch of `keys` falls
    /// silent without one, a watch of all keys goes on, which must get an event of `last`. No timeout makes a replay complete.
    func replay(
        _ keys: Etcd.KeyRange, after compacted: Int, through last: Int, previous: Bool,
        _ visit: (Etcd.WatchEvent) throws -> Void
    ) async throws -> Bool {
        // Revision 1 is the empty store.
        guard last > max(compacted, 1) else { return true }
        let trustsProgress = await reportsTrueProgress()
        let readsAll = try await mayReadAll()
        var reached = compacted
        func mayWiden() -> Bool { readsAll && last - reached <= replayLimit }
        func follow(_ watched: Etcd.KeyRange, within silence: Duration) async throws -> Bool {
            var watch = try await etcd.watch(watched, from: reached + 1, previous: previous)
            while let batch = try await Self.nextBatch(of: watch, within: silence, askingProgress: trustsProgress) {
                for event in batch.events where event.revision <= last && keys.contains(event.key) { try visit(event) }
                if let event = batch.events.last { reached = event.revision }
                if reached >= last || (trustsProgress && batch.events.isEmpty && batch.revision >= last) { return true }
                // Upstream etcd's proxy takes a watch for current after its first batch, and may drop the others.
                if Set(batch.events.map(\.revision)).count == Self.revisionsPerBatch {
                    watch = try await etcd.watch(watched, from: reached + 1, previous: previous)
                }
            }
            return false
        }
        let reading = Duration.seconds(last - compacted) / Self.revisionsPerSecond
        // Upstream etcd's proxy answers no progress request, whatever its members' version.
        let (short, long) = trustsProgress ? (Self.doubt, Self.timeout) : (Self.pause, Self.doubt)
        do {
            if try await follow(keys, within: reading + (mayWiden() ? short : long)) { return true }
            guard mayWiden() else { return false }
            return try await follow(.all, within: Self.timeout)
        } catch is Etcd.WatchCompactedError {
            throw EtcdError.compacted
        }
    }

    private func mayReadAll() async throws -> Bool {
        do {
            _ = try await etcd.read(.probe(.all))
        } catch EtcdError.permissionDenied {
            return false
        } catch EtcdError.futureRevision {}
        return true
    }

    /// Since 3.4.31 and 3.5.13, a member answers a progress request only when the watch has caught up.
    private func reportsTrueProgress() async -> Bool {
        guard let versions = try? await etcd.maintenance.versions() else { return false }
        return versions.allSatisfy { version in
            // Only later releases keep their status from a user: 3.5.16 still tells it.
            guard let version else { return true }
            let numbers = version.split(separator: ".").map { Int($0) ?? 0 }
            return !numbers.lexicographicallyPrecedes(numbers.starts(with: [3, 4]) ? [3, 4, 31] : [3, 5, 13])
        }
    }

    /// Members drop a progress request while a watcher is unsynced, so it is repeated. Nil if nothing came in time; the watch is
    /// then of no further use.
    private static func nextBatch(
        of watch: Etcd.Watch, within limit: Duration, askingProgress: Bool = false
    ) async throws -> Etcd.WatchBatch? {
        try await withThrowingTaskGroup(of: Etcd.WatchBatch?.self) { group in
            defer { group.cancelAll() }
            group.addTask {
                var batches = watch.batches.makeAsyncIterator()
                guard let batch = try await batches.next() else { throw EtcdError.closed }
                return batch
            }
            for _ in 0..<Int(limit / pause) {
                group.addTask {
                    try await Task.sleep(for: pause)
                    return nil
                }
                if case let batch?? = try await group.next() { return batch }
                if askingProgress { watch.requestProgress() }
            }
            return nil
        }
    }
}

extension Etcd.Read {
    /// Tests the permission to read `keys`: a future revision is refused after that check, and before any work.
    static func probe(_ keys: Etcd.KeyRange) -> Etcd.Read {
        var read = Etcd.Read(keys)
        (read.content, read.revision) = (.count, .max)
        return read
    }
}
