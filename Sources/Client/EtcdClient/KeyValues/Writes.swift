internal import EtcdWireFormat

extension Etcd {
    /// What a write of one key did.
    public struct PutResult: Sendable {
        /// Who answered. ``ResponseHeader/revision`` is that of the write.
        public internal(set) var header = ResponseHeader()
        /// What the key was before, if that was asked for and it existed.
        public internal(set) var previous: KeyValue?

        /// The revision of the write.
        public var revision: Int { header.revision }

        init(decoding bytes: UnsafeRawBufferPointer, in keyspace: Namespace) throws(WireError) {
            var reader = WireReader(bytes)
            while let tag = try reader.next() {
                switch tag.field {
                case 1: header = try ResponseHeader(decoding: try reader.bytes(tag))
                case 2: previous = try KeyValue(decoding: try reader.bytes(tag), in: keyspace)
                default: try reader.skip(tag)
                }
            }
        }
    }
}

extension Etcd {
    /// What a deletion did.
    public struct DeleteResult: Sendable {
        /// Who answered. ``ResponseHeader/revision`` is that of the deletion, if there was anything to delete.
        public internal(set) var header = ResponseHeader()
        /// How many keys are gone.
        public internal(set) var count = 0
        /// What they were, if that was asked for.
        public internal(set) var previous: [KeyValue] = []

        init(decoding bytes: UnsafeRawBufferPointer, in keyspace: Namespace) throws(WireError) {
            var reader = WireReader(bytes)
            while let tag = try reader.next() {
                switch tag.field {
                case 1: header = try ResponseHeader(decoding: try reader.bytes(tag))
                case 2: count = Int(try reader.int64(tag))
                case 3: previous.append(try KeyValue(decoding: try reader.bytes(tag), in: keyspace))
                default: try reader.skip(tag)
                }
            }
        }
    }
}
