import EtcdClient
import EtcdMessages
import EtcdWatch
import EtcdWireFormat

/// A response header, encoded once for many clients.
final class EncodedHeader {
    let revision: Int
    /// The header as the first field of a response.
    let field: [UInt8]
    private var last: (id: Int64, bytes: [UInt8])?

    init(_ header: Etcd.ResponseHeader) {
        revision = header.revision
        var writer = WireWriter()
        ResponseHeader(
            clusterID: header.clusterID, memberID: header.memberID, revision: Int64(header.revision),
            raftTerm: header.raftTerm
        ).encodeField(into: &writer)
        field = writer.bytes
    }

    /// A response without events, or the part before its events.
    func response(_ head: ResponseHead) -> [UInt8] { head.encoded(header: field) }

    /// Appends a response with `events` for the watch `id`, with gRPC's message prefix.
    func appendMessage(to id: Int64, _ events: [UInt8], into writer: inout WireWriter) {
        let length = field.count + WireSize.int64(2, id) + events.count
        writer.messagePrefix(length: length)
        writer.bytes.append(contentsOf: field)
        writer.int64(2, id)
        writer.bytes.append(contentsOf: events)
    }

    /// The part of a response before its events, for the watch `id`. Cached, since most clients have one watch, with
    /// the same ID.
    func response(to id: Int64) -> [UInt8] {
        if let last, last.id == id { return last.bytes }
        let bytes = response(ResponseHead(watchID: id))
        last = (id, bytes)
        return bytes
    }
}

extension Etcd.ResponseHeader {
    /// The header of an encoded response, which is field 1 in all of etcd's responses.
    init(ofReply reply: [UInt8]) throws {
        self.init()
        let header = try reply.withUnsafeBytes { bytes -> ResponseHeader? in
            var reader = WireReader(bytes)
            while let tag = try reader.next() {
                if tag.field == 1 { return try ResponseHeader(decoding: try reader.bytes(tag)) }
                try reader.skip(tag)
            }
            return nil
        }
        guard let header else { return }
        clusterID = header.clusterID
        memberID = header.memberID
        revision = Int(header.revision)
        raftTerm = header.raftTerm
    }
}
