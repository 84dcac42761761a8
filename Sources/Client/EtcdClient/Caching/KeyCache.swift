internal import Logging
internal import Synchronization

extension Etcd {
    /// An in-memory copy of a range of keys, kept current by a watch: ``Etcd/cache(_:)``. While no member is reachable,
    /// it keeps the last known contents. When its watch ends, it reloads the keys; ``failure`` and ``updates`` report
    /// if it cannot.
    public final class KeyCache: Sendable {
        private let storage: Storage
        private let follower: Task<Void, Never>

        fileprivate init(_ etcd: Etcd, _ keys: KeyRange) async throws {
            let storage = Storage()
            self.storage = storage
            let filled = Feed<Void>()
            follower = etcd.spawn {
                var pause = Backoff(longest: Etcd.maximumPause)
                repeat {
                    do {
                        for try await step in etcd.mirror(keys) where storage.take(step) {
                            filled.replace(())
                            if case .changes = step { pause.reset() }
                        }
                    } catch {
                        // Before the first load the caller gets the error; afterwards stale contents are better than
                        // none.
                        if !storage.isFilled { return filled.finish(.failure(error)) }
                        storage.fail(error)
                        if error is CancellationError || EtcdError.closed ~= error { return }
                        etcd.engine.configuration.logger.log(
                            level: Etcd.isWorthRetrying(error) ? .debug : .warning, "a key cache is out of date",
                            metadata: ["reason": "\(error)"])
                    }
                } while (try? await etcd.backOff(&pause)) != nil
            }
            do {
                _ = try await filled.next()
            } catch {
                follower.cancel()
                throw error
            }
        }

        deinit { follower.cancel() }

        /// The keys with their values.
        public var pairs: [Bytes: KeyValue] { storage.state.withLock(\.pairs) }

        /// The revision up to which the cache is complete.
        public var revision: Int { storage.state.withLock(\.revision) }

        /// Why the cache is out of date: its watch has ended, and reloading has not succeeded yet. It retries until the
        /// client is closed. A watch that is only waiting to reconnect has not ended.
        public var failure: (any Error)? { storage.state.withLock(\.failure) }

        /// Counts the changes of the contents. Unlike the revision, it does not repeat after the cluster was restored.
        var generation: Int { storage.state.withLock(\.generation) }

        /// A key with its value, or nil if it does not exist.
        public subscript(key: some BytesConvertible) -> KeyValue? {
            let key = Bytes(key.etcdBytes)
            return storage.state.withLock { $0.pairs[key] }
        }

        /// The contents after each change, starting with the current ones. Slow consumers skip to the latest.
        ///
        /// It waits through timeouts and elections. It throws ``EtcdError/closed`` when the client is closed, and the
        /// cluster's error if that rejects the read.
        public var updates: Updates { Updates(cache: self) }

        /// The sequence of contents after each change.
        public struct Updates: AsyncSequence, Sendable {
            /// Iterates over the contents.
            public struct Iterator: AsyncIteratorProtocol {
                let cache: KeyCache
                let feed: Feed<[Bytes: KeyValue]>

                public mutating func next() async throws -> [Bytes: KeyValue]? { try await feed.next() }
            }

            let cache: KeyCache

            public func makeAsyncIterator() -> Iterator { Iterator(cache: cache, feed: cache.storage.follow()) }
        }

        /// The state shared by the cache and its watching task.
        private final class Storage: Sendable {
            struct State {
                var pairs: [Bytes: KeyValue] = [:]
                var revision = 0
                var generation = 0
                var failure: (any Error)?
                /// The pages of a reload in progress.
                var incoming: [Bytes: KeyValue] = [:]
                var observers: [WeakFeed] = []
            }

            struct WeakFeed {
                weak var feed: Feed<[Bytes: KeyValue]>?
            }

            let state = Mutex(State())
            var isFilled: Bool { state.withLock { $0.generation > 0 } }

            /// Returns whether the contents changed.
            func take(_ step: Mirror.Step) -> Bool {
                let (observers, pairs) = state.withLock { state -> ([WeakFeed], [Bytes: KeyValue]?) in
                    switch step {
                    case .page(let pairs, let isFirst, let isLast, let revision):
                        if isFirst { state.incoming = [:] }
                        for pair in pairs { state.incoming[pair.key] = pair }
                        guard isLast else { return ([], nil) }
                        (state.pairs, state.incoming) = (state.incoming, [:])
                        state.revision = revision
                        state.failure = nil
                    case .changes(let batch):
                        for event in batch.events { state.pairs[event.key] = event.kind == .deleted ? nil : event.pair }
                        state.revision = batch.revision
                    }
                    state.generation += 1
                    state.observers.removeAll { $0.feed == nil }
                    return (state.observers, state.pairs)
                }
                guard let pairs else { return false }
                for observer in observers { observer.feed?.replace(pairs) }
                return true
            }

            /// Records that the cache is out of date.
            func fail(_ error: any Error) {
                let observers = state.withLock { state in
                    state.failure = error
                    state.incoming = [:]
                    return state.observers
                }
                guard !Etcd.isWorthRetrying(error) else { return }
                for observer in observers { observer.feed?.finish(.failure(error)) }
            }

            func follow() -> Feed<[Bytes: KeyValue]> {
                let feed = Feed<[Bytes: KeyValue]>()
                state.withLock { state in
                    state.observers.append(WeakFeed(feed: feed))
                    feed.replace(state.pairs)
                    if let error = state.failure, !Etcd.isWorthRetrying(error) { feed.finish(.failure(error)) }
                }
                return feed
            }
        }
    }
}

extension Etcd {
    /// Keeps an in-memory copy of `keys`. Returns once it is loaded.
    public func cache(_ keys: KeyRange) async throws -> KeyCache { try await KeyCache(self, keys) }
}
