extension Etcd {
    /// The current contents of a range, followed by every change: ``Etcd/mirror(_:at:)``.
    ///
    /// Nothing is missed between the two. If the next changes have been compacted, as after a long outage, the keys are
    /// listed again. Any other end of the watch is thrown.
    public struct Mirror: AsyncSequence, Sendable {
        /// A page of the listing, or a batch of changes.
        public enum Step: Sendable {
            /// A page of the listing. The first page starts a new state, and the last one completes it.
            case page([KeyValue], isFirst: Bool, isLast: Bool, revision: Int)
            /// Changes since the listing.
            case changes(WatchBatch)
        }

        /// Iterates over the steps.
        public struct Iterator: AsyncIteratorProtocol {
            private enum Position {
                case listing(after: Bytes?, revision: Int?)
                case watching(Watch.Batches.Iterator, after: Int)
            }

            /// The pairs per page, as in etcd's own client.
            static let pageSize = 1_000

            private let etcd: Etcd
            private let keys: KeyRange
            private var position: Position

            init(etcd: Etcd, keys: KeyRange, after revision: Int?) {
                self.etcd = etcd
                self.keys = keys
                position = .listing(after: nil, revision: revision)
            }

            public mutating func next() async throws -> Step? {
                while true {
                    do {
                        switch position {
                        case .listing(let start, let revision): return try await page(after: start, at: revision)
                        case .watching(var batches, let listed):
                            guard var batch = try await batches.next() else { return nil }
                            batch.events.removeAll { $0.revision <= listed }
                            if !batch.events.isEmpty { return .changes(batch) }
                        }
                    } catch EtcdError.compacted {
                        position = .listing(after: nil, revision: nil)
                    } catch is WatchCompactedError {
                        position = .listing(after: nil, revision: nil)
                    }
                }
            }

            private mutating func page(after start: Bytes?, at revision: Int?) async throws -> Step {
                let rest = start.map(keys.after) ?? keys
                let listing = try await etcd.list(rest, limit: Self.pageSize, at: revision)
                let revision = listing.revision(asked: revision)
                if listing.hasMore, let last = listing.last {
                    position = .listing(after: last.key, revision: revision)
                } else {
                    // One revision early, for the reason that `waitForChange` gives.
                    let watch = try await etcd.watch(keys, from: revision)
                    position = .watching(watch.batches.makeAsyncIterator(), after: revision)
                }
                return .page(
                    listing.pairs, isFirst: start == nil, isLast: !listing.hasMore, revision: revision)
            }
        }

        let etcd: Etcd
        let keys: KeyRange
        let revision: Int?

        public func makeAsyncIterator() -> Iterator { Iterator(etcd: etcd, keys: keys, after: revision) }
    }
}

extension Etcd {
    /// Lists `keys`, as of now or `revision`, and then streams all changes.
    public func mirror(_ keys: KeyRange, at revision: Int? = nil) -> Mirror {
        Mirror(etcd: self, keys: keys, revision: revision)
    }
}
