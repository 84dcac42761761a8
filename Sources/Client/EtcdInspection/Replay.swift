import EtcdClient

/// The member stopped sending the history that it was asked for.
package struct ReplayStalledError: Error, CustomStringConvertible {
    package var description: String {
        "the member did not finish sending its history; if etcd's gRPC proxy is in between, connect to a member instead"
    }
}

extension Inspector {
    /// How long a replay waits for any response.
    private static let patience = Duration.seconds(60)
    /// Three of the periods in which upstream etcd serves its unsynced watchers.
    private static let pause = Duration.milliseconds(300)

    /// The revision of the last compaction, 0 if there was none. Only a watch is told that.
    func compactRevision(for keys: Etcd.KeyRange) async throws -> Int {
        do {
            _ = try await header(for: keys, at: 1)
            return 0
        } catch EtcdError.compacted {
            do {
                let watch = try await etcd.watch(.key(keys.start), from: 1)
                // Another member may serve the watch, and not have compacted yet.
                try await Self.patiently { for try await _ in watch { throw EtcdError.compacted } }
                throw ReplayStalledError()
            } catch let error as Etcd.WatchCompactedError {
                return error.revision
            }
        }
    }

    /// Visits the events after the revision `compacted` through `last`, in order.
    ///
    /// A watch does not say when it has caught up. A progress request does, but older members, such as 3.4.23,
    /// answer it at once. So the watch counts as caught up only if no event came before that answer although the
    /// member had served its unsynced watchers twice.
    func replay(
        _ keys: Etcd.KeyRange, after compacted: Int, through last: Int, previous: Bool,
        _ visit: (Etcd.WatchEvent) throws -> Void
    ) async throws {
        // Revision 1 is the empty store.
        guard last > max(compacted, 1) else { return }
        do {
            let watch = try await etcd.watch(keys, from: compacted + 1, previous: previous)
            // Answers to repeated requests may still come, and say nothing of a later round.
            var spare = 0
            while true {
                for _ in 0..<2 { try await awaitSync(at: last) }
                var isQuiet = true
                watch.requestProgress()
                while true {
                    let (batch, hasAskedAgain) = try await Self.nextBatch(of: watch)
                    if hasAskedAgain { spare = min(spare + 1, 2) }
                    guard let newest = batch.events.last else {
                        isQuiet = isQuiet && batch.revision >= last
                        break
                    }
                    isQuiet = false
                    for event in batch.events where event.revision <= last { try visit(event) }
                    if newest.revision >= last { return }
                }
                guard isQuiet else { continue }
                if spare == 0 { return }
                spare -= 1
            }
        } catch is Etcd.WatchCompactedError {
            throw EtcdError.compacted
        }
    }

    /// Returns when the member has served its unsynced watchers: a watch of all keys is sure to get an event of `revision`.
    /// A user who may not read all keys can only wait.
    private func awaitSync(at revision: Int) async throws {
        do {
            _ = try await etcd.read(.probe(.all))
        } catch EtcdError.permissionDenied {
            return try await Task.sleep(for: Self.pause)
        } catch EtcdError.futureRevision {}
        let watch = try await etcd.watch(.all, from: revision)
        try await Self.patiently { for try await _ in watch { return } }
    }

    /// Later members drop a progress request while a watcher is unsynced, so it is repeated.
    private static func nextBatch(of watch: Etcd.Watch) async throws -> (Etcd.WatchBatch, hasAskedAgain: Bool) {
        try await withThrowingTaskGroup(of: Etcd.WatchBatch?.self) { group in
            defer { group.cancelAll() }
            group.addTask {
                var batches = watch.batches.makeAsyncIterator()
                guard let batch = try await batches.next() else { throw EtcdError.closed }
                return batch
            }
            for round in 0..<Int(patience / pause) {
                group.addTask {
                    try await Task.sleep(for: pause)
                    return nil
                }
                if case let batch?? = try await group.next() { return (batch, round > 0) }
                watch.requestProgress()
            }
            throw ReplayStalledError()
        }
    }

    private static func patiently(_ work: @escaping @Sendable () async throws -> Void) async throws {
        try await withThrowingTaskGroup(of: Void.self) { group in
            defer { group.cancelAll() }
            group.addTask { try await work() }
            group.addTask {
                try await Task.sleep(for: patience)
                throw ReplayStalledError()
            }
            try await group.next()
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
