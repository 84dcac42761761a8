internal import EtcdWireFormat
internal import NIOCore

extension Etcd {
    /// A lease: keys that are attached to it are deleted when it ends.
    public struct Lease: Hashable, Sendable, Identifiable {
        /// The lease's number, by which keys are attached.
        public var id: LeaseID
        /// How long it lasts unless it is renewed. The server may grant more than was asked for.
        public var duration: Duration

        init(decoding bytes: UnsafeRawBufferPointer) throws(WireError) {
            id = LeaseID(rawValue: 0)
            duration = .zero
            var reader = WireReader(bytes)
            while let tag = try reader.next() {
                switch tag.field {
                case 2: id = LeaseID(rawValue: try reader.int64(tag))
                case 3: duration = .seconds(try reader.int64(tag))
                default: try reader.skip(tag)
                }
            }
        }
    }
}

extension Etcd {
    /// What is left of a lease.
    public struct LeaseStatus: Hashable, Sendable {
        /// How long it still lasts, in whole seconds and so zero in its last one; nil if it does not exist.
        public internal(set) var remaining: Duration? = .zero
        /// How long it was granted for.
        public internal(set) var granted = Duration.zero
        /// The keys that end with it, if they were asked for. In a namespace, only those that are in it.
        public internal(set) var keys: [Bytes] = []

        init(decoding bytes: UnsafeRawBufferPointer, in keyspace: Namespace) throws(WireError) {
            var reader = WireReader(bytes)
            while let tag = try reader.next() {
                switch tag.field {
                case 3:
                    let seconds = try reader.int64(tag)
                    // etcd says -1 for a lease that it does not have.
                    remaining = seconds >= 0 ? .seconds(seconds) : nil
                case 4: granted = .seconds(try reader.int64(tag))
                case 5:
                    let key = try reader.bytes(tag)
                    if key.starts(with: keyspace.prefix) { keys.append(keyspace.stripped(key)) }
                default: try reader.skip(tag)
                }
            }
        }
    }
}

extension Etcd {
    /// The lease is gone, and with it all keys that were attached: it was revoked, or nobody could renew it in time.
    public struct LeaseLostError: Error, Hashable, Sendable, CustomStringConvertible {
        public var lease: LeaseID
        /// Whether no member has answered in time, as opposed to one saying that the lease is gone.
        package var wasUnreachable = false

        public init(lease: LeaseID) {
            self.lease = lease
        }

        public static func == (one: Self, other: Self) -> Bool { one.lease == other.lease }
        public func hash(into hasher: inout Hasher) { hasher.combine(lease) }

        public var description: String { "lease \(lease) is gone" }
    }
}

extension Etcd {
    /// Keeps a lease alive while the value exists, and gives the time that is left after each renewal. It throws
    /// ``LeaseLostError`` when the lease is gone.
    public struct LeaseRenewals: AsyncSequence, Sendable {
        public typealias Element = Duration

        /// Gives the renewals one after the other.
        public struct Iterator: AsyncIteratorProtocol {
            let subscription: LeaseSubscription

            public mutating func next() async throws -> Duration? {
                try await subscription.feed.next().map { .seconds($0.seconds) }
            }

            /// The next renewal as the member encoded it.
            package func nextReply() async throws -> [UInt8]? { try await subscription.feed.next()?.reply }
        }

        let subscription: LeaseSubscription

        public func makeAsyncIterator() -> Iterator { Iterator(subscription: subscription) }
    }
}

/// Renews a lease as long as someone needs it.
final class LeaseSubscription: Sendable {
    let feed = Feed<LeaseHub.Renewal>()
    private let owner: EngineOwner
    private let lease: LeaseID

    init(_ lease: LeaseID, duration: Duration?, from start: NIODeadline? = nil, owner: EngineOwner) {
        self.owner = owner
        self.lease = lease
        let (engine, feed) = (owner.engine, feed)
        let seconds = duration.map { Int($0.components.seconds) }
        engine.post(.run { engine.leases.add(lease, seconds: seconds, from: start, to: feed) })
    }

    deinit {
        let (engine, lease, feed) = (owner.engine, lease, feed)
        engine.post(.run { engine.leases.remove(lease, feed) })
    }
}
