internal import EtcdMessages
internal import EtcdWireFormat

extension Etcd {
    /// A key with its value and metadata.
    public struct KeyValue: Hashable, Sendable {
        /// The key.
        public var key: Bytes
        /// The value. Empty in a deletion, and where only keys were requested.
        public var value: Bytes
        /// The revision at which the key was created.
        public var createRevision: Int
        /// The revision of the last change.
        public var modRevision: Int
        /// The number of writes since the key's creation; 0 in a deletion.
        public var version: Int
        /// The lease that the key is attached to.
        public var lease: LeaseID?

        /// A pair with the given parts.
        public init(
            key: Bytes, value: Bytes, createRevision: Int = 0, modRevision: Int = 0, version: Int = 0,
            lease: LeaseID? = nil
        ) {
            self.key = key
            self.value = value
            self.createRevision = createRevision
            self.modRevision = modRevision
            self.version = version
            self.lease = lease
        }

        init(decoding bytes: UnsafeRawBufferPointer, in namespace: Namespace) throws(WireError) {
            let view = try KeyValueView(bytes)
            self.init(
                key: namespace.stripped(view.key), value: Bytes([UInt8](view.value)),
                createRevision: Int(view.createRevision), modRevision: Int(view.modRevision),
                version: Int(view.version),
                lease: LeaseID(optional: view.lease))
        }
    }
}

extension Etcd.KeyValue: CustomStringConvertible {
    public var description: String { "\(key): \(value)" }
}

extension Etcd {
    /// A lease's ID.
    public struct LeaseID: RawRepresentable, Hashable, Sendable, CustomStringConvertible {
        public var rawValue: Int64

        /// The lease with this ID.
        public init(rawValue: Int64) {
            self.rawValue = rawValue
        }

        /// An ID from a message, where 0 means no lease.
        init?(optional number: Int64) {
            if number == 0 { return nil }
            rawValue = number
        }

        /// The ID in hexadecimal, as etcd's tools print it.
        public var description: String { String(UInt64(bitPattern: rawValue), radix: 16) }
    }
}

extension Etcd {
    /// The responding member and its state.
    public struct ResponseHeader: Hashable, Sendable {
        /// The cluster's ID.
        public var clusterID: UInt64 = 0
        /// The ID of the responding member.
        public var memberID: UInt64 = 0
        /// The store's revision when the request was applied.
        public var revision = 0
        /// The Raft term at that time.
        public var raftTerm: UInt64 = 0

        package init() {}

        init(decoding bytes: UnsafeRawBufferPointer) throws(WireError) {
            let header = try EtcdMessages.ResponseHeader(decoding: bytes)
            clusterID = header.clusterID
            memberID = header.memberID
            revision = Int(header.revision)
            raftTerm = header.raftTerm
        }
    }
}
