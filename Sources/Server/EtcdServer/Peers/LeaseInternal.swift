import EtcdAPI
import EtcdConsensus
import EtcdMemberCore
import EtcdPeerTransport
import EtcdWireFormat

/// The messages by which members ask the leader about leases. A renewal is the client's own message. A time-to-live
/// request and its response (`leasepb.LeaseInternalRequest` and `LeaseInternalResponse`) contain the client's in field
/// 1.
enum LeaseInternal {
    static let renewalPath = "/leases"
    static let questionPath = "/leases/internal"

    /// The request that asks `question` by itself.
    static func request(_ question: LeaseQuestion) -> PeerRequest {
        let (path, body) =
            question.kind == .renewal
            ? (renewalPath, renewal(of: question.lease))
            : (questionPath, request(lease: question.lease, keys: question.kind == .keys))
        return PeerRequest("POST", path, headers: [("content-type", "application/protobuf")], body: body)
    }

    /// Nil if the response is of no use.
    static func answer(in response: PeerResponse, to question: LeaseQuestion) -> LeaseAnswer? {
        if response.status == 404 { return .gone }
        guard response.status == 200 else { return nil }
        return question.kind == .renewal
            ? renewedTTL(in: response.body, of: question.lease).map { .renewed(ttl: $0) }
            : timeToLive(in: response.body, of: question.lease).map { .report($0) }
    }

    static func renewal(of lease: Int64) -> [UInt8] {
        var writer = WireWriter()
        writer.int64(1, lease)
        return writer.bytes
    }

    /// The TTL in the response to a renewal, in seconds; nil if `body` is not a response to the renewal of `lease`.
    static func renewedTTL(in body: [UInt8], of lease: Int64) -> Int64? {
        body.withUnsafeBytes { bytes in
            var reader = WireReader(bytes)
            var id: Int64 = 0
            var ttl: Int64 = 0
            do throws(WireError) {
                while let tag = try reader.next() {
                    switch tag.field {
                    case 2: id = try reader.int64(tag)
                    case 3: ttl = try reader.int64(tag)
                    default: try reader.skip(tag)
                    }
                }
            } catch {
                return nil
            }
            return id == lease ? ttl : nil
        }
    }

    static func request(lease: Int64, keys: Bool) -> [UInt8] {
        var inner = WireWriter()
        inner.int64(1, lease)
        inner.bool(2, keys)
        return wrapped(inner.bytes)
    }

    static func response(lease: Int64, _ found: LeaseReport) -> [UInt8] {
        var inner = WireWriter()
        // An empty header, as etcd's leader sends it: the member that the client asked fills in its own.
        inner.alwaysBytes(1, [UInt8]())
        inner.int64(2, lease)
        inner.int64(3, found.remainingTTL)
        inner.int64(4, found.grantedTTL)
        inner.bytes += found.encodedKeys.bytes
        return wrapped(inner.bytes)
    }

    /// The lease that a request asks about; nil if `body` is not such a request.
    static func question(in body: [UInt8]) -> (lease: Int64, keys: Bool)? {
        var lease: Int64 = 0
        var keys = false
        let isWhole = readInner(body) { (reader, tag) throws(WireError) in
            switch tag.field {
            case 1: lease = try reader.int64(tag)
            case 2: keys = try reader.bool(tag)
            default: try reader.skip(tag)
            }
        }
        return isWhole ? (lease, keys) : nil
    }

    /// What a response says about `lease`; nil if `body` is not such a response or is about another lease.
    static func timeToLive(in body: [UInt8], of lease: Int64) -> LeaseReport? {
        var id: Int64 = 0
        var found = LeaseReport()
        let isWhole = readInner(body) { (reader, tag) throws(WireError) in
            switch tag.field {
            case 2: id = try reader.int64(tag)
            case 3: found.remainingTTL = try reader.int64(tag)
            case 4: found.grantedTTL = try reader.int64(tag)
            case 5: found.append(key: try reader.bytes(tag))
            default: try reader.skip(tag)
            }
        }
        return isWhole && id == lease ? found : nil
    }

    private static func wrapped(_ message: [UInt8]) -> [UInt8] {
        var writer = WireWriter()
        writer.alwaysBytes(1, message)
        return writer.bytes
    }

    /// Reads the fields of the message in field 1; false when there is none or it is damaged.
    private static func readInner(
        _ body: [UInt8], _ field: (inout WireReader, WireTag) throws(WireError) -> Void
    ) -> Bool {
        body.withUnsafeBytes { bytes in
            do throws(WireError) {
                var outer = WireReader(bytes)
                var isFound = false
                while let tag = try outer.next() {
                    guard tag.field == 1 else {
                        try outer.skip(tag)
                        continue
                    }
                    isFound = true
                    var inner = WireReader(try outer.bytes(tag))
                    while let tag = try inner.next() { try field(&inner, tag) }
                }
                return isFound
            } catch {
                return false
            }
        }
    }
}
