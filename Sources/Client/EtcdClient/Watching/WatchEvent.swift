internal import EtcdWireFormat

extension Etcd {
    /// A change of a key.
    public struct WatchEvent: Hashable, Sendable {
        /// What happened to the key.
        public enum Kind: Hashable, Sendable {
            /// The key did not exist before.
            case created
            /// The key has a new value.
            case modified
            /// The key is gone.
            case deleted
        }

        /// What happened.
        public var kind: Kind
        /// The key as it is now. A deleted one has no value, and its revision is that of the deletion.
        public var pair: KeyValue
        /// The key as it was before, if the watch asked for it and it has not been compacted away.
        public var previous: KeyValue?

        /// The key.
        public var key: Bytes { pair.key }
        /// The new value; empty in a deletion.
        public var value: Bytes { pair.value }
        /// The revision of the change.
        public var revision: Int { pair.modRevision }

        /// An event of `kind`.
        public init(kind: Kind, pair: KeyValue, previous: KeyValue? = nil) {
            self.kind = kind
            self.pair = pair
            self.previous = previous
        }

        init(decoding bytes: UnsafeRawBufferPointer, in namespace: Namespace) throws(WireError) {
            var isDeletion = false
            var pair = KeyValue(key: "", value: "")
            var reader = WireReader(bytes)
            while let tag = try reader.next() {
                switch tag.field {
                case 1: isDeletion = try reader.varint(tag) == 1
                case 2: pair = try KeyValue(decoding: try reader.bytes(tag), in: namespace)
                case 3: previous = try KeyValue(decoding: try reader.bytes(tag), in: namespace)
                default: try reader.skip(tag)
                }
            }
            kind = isDeletion ? .deleted : pair.version == 1 ? .created : .modified
            self.pair = pair
        }
    }
}

extension Etcd {
    /// Events that etcd sent together. Those of one revision are never torn apart.
    public struct WatchBatch: Hashable, Sendable {
        /// The events in their order. None are there when etcd only says how far the watch has come.
        public var events: [WatchEvent]
        /// The watch has seen all that happened up to this revision.
        public var revision: Int
        /// Who answered, and the store's revision then.
        public internal(set) var header = ResponseHeader()

        package init(events: [WatchEvent], revision: Int, header: ResponseHeader = ResponseHeader()) {
            self.events = events
            self.revision = revision
            self.header = header
        }
    }
}

extension WatchBatch {
    /// News of how far a watch is.
    init(of header: ResponseHeader) {
        self.init(events: [], revision: header.revision, header: header)
    }
}

extension Etcd {
    /// The events that a watch should have had next have been compacted away. Read the keys anew and watch from there.
    public struct WatchCompactedError: Error, Hashable, Sendable, CustomStringConvertible {
        /// The oldest revision that can still be watched from.
        public var revision: Int
        /// Whether the cluster was restored from a backup, to before what the watch has seen. What it has seen may be undone.
        public internal(set) var wasRestored = false
        /// Who said so.
        public internal(set) var header = ResponseHeader()

        public init(revision: Int) {
            self.revision = revision
        }

        /// Whoever said so, it is the same error.
        public static func == (left: Self, right: Self) -> Bool { left.revision == right.revision }

        public func hash(into hasher: inout Hasher) { hasher.combine(revision) }

        public var description: String {
            if wasRestored { return "the cluster was restored: read the keys again, then watch from that revision on" }
            return
                "the events to come next were compacted: read the keys again, then watch from that revision on (the oldest one "
                + "is \(revision))"
        }
    }
}
