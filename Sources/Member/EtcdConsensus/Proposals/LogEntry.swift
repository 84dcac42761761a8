import EtcdAPI
import EtcdAuth
import EtcdInvariants
import EtcdWireFormat
import SwiftProtobuf

/// The bytes of a log entry around a request.
package enum LogEntry {
    /// The entry that carries `request` of `caller` under `id`; the request's bytes go in as they are.
    package static func encode(
        _ kind: RaftRequestView.Kind, request: UnsafeRawBufferPointer, id: UInt64, caller: Caller? = nil
    ) -> [UInt8] {
        let header = header(id, caller)
        var writer = WireWriter(
            capacity: RaftRequestView.encodedSize(kind, requestLength: request.count, header: header))
        RaftRequestView.encode(kind, request: request, header: header, into: &writer)
        return writer.bytes
    }

    /// The entry that carries `request` of `caller` under `id`.
    package static func encode(
        _ kind: RaftRequestView.Kind, _ request: some LogRequest, id: UInt64, caller: Caller? = nil
    ) -> [UInt8] {
        let header = header(id, caller)
        let length = request.encodedSize
        var writer = WireWriter(capacity: RaftRequestView.encodedSize(kind, requestLength: length, header: header))
        RaftRequestView.encode(kind, request, length: length, header: header, into: &writer)
        return writer.bytes
    }

    /// The entry that compacts the history at `revision`, and does not wait for the removal.
    package static func compaction(at revision: Int64, id: UInt64) -> [UInt8] {
        var writer = WireWriter()
        CompactionRequest(revision: revision).encode(into: &writer)
        return writer.bytes.withUnsafeBytes { encode(.compaction, request: $0, id: id) }
    }

    /// The entry that raises an alarm for `member`; 0 is for the whole cluster.
    package static func raising(_ alarm: Etcdserverpb_AlarmType, for member: UInt64, id: UInt64) -> [UInt8] {
        var request = Etcdserverpb_AlarmRequest()
        (request.action, request.memberID, request.alarm) = (.activate, member, alarm)
        guard let bytes: [UInt8] = try? request.serializedBytes() else { invariantFailure("an alarm does not encode") }
        return bytes.withUnsafeBytes { encode(.alarm, request: $0, id: id) }
    }

    private static func header(_ id: UInt64, _ caller: Caller?) -> RaftRequestHeader {
        RaftRequestHeader(id: id, username: caller?.user ?? "", authRevision: caller?.revision ?? 0)
    }
}
