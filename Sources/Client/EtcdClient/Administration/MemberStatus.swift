internal import EtcdWireFormat

extension Etcd {
    /// A member's status.
    public struct MemberStatus: Hashable, Sendable {
        /// The response header, which identifies the member.
        public internal(set) var header = ResponseHeader()
        /// The version of the server.
        public internal(set) var version = ""
        /// The size of the database file, in bytes.
        public internal(set) var databaseSize = 0
        /// The bytes in use. The rest is free for new data, or for ``Maintenance/defragment(_:)`` to reclaim.
        public internal(set) var databaseSizeInUse = 0
        /// The database quota in bytes; 0 if the member does not report it.
        public internal(set) var databaseQuota = 0
        /// The leader's ID; 0 if there is no leader.
        public internal(set) var leader: UInt64 = 0
        public internal(set) var raftIndex: UInt64 = 0
        public internal(set) var raftTerm: UInt64 = 0
        public internal(set) var raftAppliedIndex: UInt64 = 0
        /// The errors that the member reports.
        public internal(set) var errors: [String] = []
        public internal(set) var isLearner = false
        /// The storage version, from etcd 3.6 on.
        public internal(set) var storageVersion = ""

        /// Whether the responding member is the leader.
        public var isLeader: Bool { leader != 0 && leader == header.memberID }

        init(decoding bytes: UnsafeRawBufferPointer) throws(WireError) {
            var reader = WireReader(bytes)
            while let tag = try reader.next() {
                switch tag.field {
                case 1: header = try ResponseHeader(decoding: try reader.bytes(tag))
                case 2: version = try reader.string(tag)
                case 3: databaseSize = Int(try reader.int64(tag))
                case 4: leader = try reader.varint(tag)
                case 5: raftIndex = try reader.varint(tag)
                case 6: raftTerm = try reader.varint(tag)
                case 7: raftAppliedIndex = try reader.varint(tag)
                case 8: errors.append(try reader.string(tag))
                case 9: databaseSizeInUse = Int(try reader.int64(tag))
                case 10: isLearner = try reader.bool(tag)
                case 11: storageVersion = try reader.string(tag)
                case 12: databaseQuota = Int(try reader.int64(tag))
                default: try reader.skip(tag)
                }
            }
        }
    }
}
