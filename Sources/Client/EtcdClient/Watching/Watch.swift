extension Etcd {
    /// The changes of some keys, as they happen: ``Etcd/watch(_:from:previous:leavingOut:)-(Etcd.KeyRange,_,_,_)`` begins it.
    ///
    /// The watch outlives lost connections and members: it goes on with the next event, and none comes twice. It throws
    /// when a member refuses to go on with it, for want of a permission, say. It ends when the value and all its iterators are gone, or the task that waits for an event is cancelled.
    public struct Watch: AsyncSequence, Sendable {
        public typealias Element = WatchEvent

        /// Events as etcd sends them, those of one revision always together, and now and then a batch without any, which says how
        /// far the watch is.
        public struct Batches: AsyncSequence, Sendable {
            public typealias Element = WatchBatch

            /// Gives the batches one after the other.
            public struct Iterator: AsyncIteratorProtocol {
                let subscription: WatchSubscription

                public mutating func next() async throws -> WatchBatch? { try await subscription.feed.next() }
            }

            let subscription: WatchSubscription

            public func makeAsyncIterator() -> Iterator { Iterator(subscription: subscription) }
        }

        /// Gives the events one after the other.
        public struct Iterator: AsyncIteratorProtocol {
            var batches: Batches.Iterator
            private var events: [WatchEvent] = []
            private var position = 0

            init(batches: Batches.Iterator) {
                self.batches = batches
            }

            public mutating func next() async throws -> WatchEvent? {
                while position == events.count {
                    guard let batch = try await batches.next() else { return nil }
                    events = batch.events
                    position = 0
                }
                defer { position += 1 }
                return events[position]
            }
        }

        /// The watch sees every change after this revision.
        public let revision: Int
        let subscription: WatchSubscription

        /// The events in the groups in which etcd sends them. Use either these or the events themselves: what one takes, the other
        /// does not get.
        public var batches: Batches { Batches(subscription: subscription) }

        public func makeAsyncIterator() -> Iterator { Iterator(batches: batches.makeAsyncIterator()) }

        /// Asks the server how far the watch is. It answers by a batch without events, after all events up to that revision.
        public func requestProgress() {
            let engine = subscription.owner.engine
            engine.post(.run { engine.watches.requestProgress() })
        }
    }
}

/// Keeps a watch alive as long as someone can read from it.
final class WatchSubscription: Sendable {
    let owner: EngineOwner
    let feed: Feed<WatchBatch>
    private let id: Int

    private init(owner: EngineOwner, feed: Feed<WatchBatch>, id: Int) {
        self.owner = owner
        self.feed = feed
        self.id = id
    }

    deinit {
        let (engine, id) = (owner.engine, id)
        engine.post(.run { engine.watches.remove(id) })
    }

    /// Begins a watch and waits until a member has accepted it.
    static func begin(
        _ subject: WatchSession.Subject, owner: EngineOwner, within limit: Duration?
    ) async throws -> (subscription: WatchSubscription, revision: Int) {
        let engine = owner.engine
        let feed = Feed<WatchBatch>(limit: engine.configuration.watchBufferBytes)
        let id = await withUnsafeContinuation { continuation in
            engine.post(.run { continuation.resume(returning: engine.watches.add(subject, to: feed, within: limit)) })
        }
        let subscription = WatchSubscription(owner: owner, feed: feed, id: id)
        return (subscription, try await feed.next()?.revision ?? 0)
    }
}
