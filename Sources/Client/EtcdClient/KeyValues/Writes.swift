internal import EtcdWireFormat

extension Etcd {
    /// The result of a put.
    public struct PutResult: Sendable {
        /// The response header. ``ResponseHeader/revision`` is that of the write.
        public internal(set) var header = ResponseHeader()
        /// The previous pair, if it was requested and the key existed.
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
    /// The result of a deletion.
    public struct DeleteResult: Sendable {
        /// The response header. ``ResponseHeader/revision`` is that of the deletion, if there was anything to delete.
        public internal(set) var header = ResponseHeader()
        /// The number of deleted keys.
        public internal(set) var count = 0
        /// The deleted pairs, if they were requested.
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
