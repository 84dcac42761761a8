internal import EtcdWireFormat

extension Etcd {
    /// How a member is.
    public struct MemberStatus: Hashable, Sendable {
        /// Who answered.
        public internal(set) var header = ResponseHeader()
        /// The version of the server.
        public internal(set) var version = ""
        /// The size of the database's file, in bytes.
        public internal(set) var databaseSize = 0
        /// How much of it is in use. The rest is free for new data, or for ``Maintenance/defragment(_:)`` to give back.
        public internal(set) var databaseSizeInUse = 0
        /// The size at which the member takes no more writes; 0 if it does not say so.
        public internal(set) var databaseQuota = 0
        /// The member that leads; 0 if there is none.
        public internal(set) var leader: UInt64 = 0
        public internal(set) var raftIndex: UInt64 = 0
        public internal(set) var raftTerm: UInt64 = 0
        public internal(set) var raftAppliedIndex: UInt64 = 0
        /// What is wrong with it.
        public internal(set) var errors: [String] = []
        public internal(set) var isLearner = false
        /// The version of the data's format, from etcd 3.6 on.
        public internal(set) var storageVersion = ""

        /// Whether the member that answered leads.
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
