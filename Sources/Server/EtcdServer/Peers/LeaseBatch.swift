import EtcdConsensus
import EtcdMemberCore
import EtcdPeerTransport
import EtcdWireFormat

/// The request that takes many questions about leases to the leader. Upstream etcd responds with 404.
///
/// The request is a protobuf message with the cluster's id in field 1, and then a field for each question: 2 with the lease to renew,
/// or 3 with the lease whose time to live is wanted. The response has a field 1 for each question, in order: a message with a status
/// (1), the remaining TTL (2) and the granted one (3).
enum LeaseBatch {
    static let path = OwnProtocol.path("leases")

    private enum Status: Int64 {
        case timedOut, notPrimary, gone, renewed, report
    }

    static func request(_ questions: [LeaseQuestion], clusterID: UInt64) -> PeerRequest {
        var writer = WireWriter()
        writer.varint(1, clusterID)
        for question in questions {
            writer.alwaysVarint(question.kind == .renewal ? 2 : 3, UInt64(bitPattern: question.lease))
        }
        return PeerRequest("POST", path, headers: [("content-type", "application/protobuf")], body: writer.bytes)
    }

    /// Nil if `body` is no such request.
    static func questions(in body: [UInt8]) -> (clusterID: UInt64, questions: [LeaseQuestion])? {
        var clusterID: UInt64 = 0
        var questions: [LeaseQuestion] = []
        let isWhole = read(body) { (reader, tag) throws(WireError) in
            switch tag.field {
            case 1: clusterID = try UInt64(bitPattern: reader.int64(tag))
            case 2: questions.append(LeaseQuestion(.renewal, try reader.int64(tag)))
            case 3: questions.append(LeaseQuestion(.timeToLive, try reader.int64(tag)))
            default: try reader.skip(tag)
            }
        }
        return isWhole ? (clusterID, questions) : nil
    }

    static func response(_ answers: [LeaseAnswer]) -> PeerResponse {
        var writer = WireWriter()
        for answer in answers {
            let (status, remaining, granted): (Status, Int64, Int64) =
                switch answer {
                case .timedOut: (.timedOut, 0, 0)
                case .notPrimary: (.notPrimary, 0, 0)
                case .gone: (.gone, 0, 0)
                case .renewed(let ttl): (.renewed, ttl, 0)
                case .report(let report): (.report, report.remainingTTL, report.grantedTTL)
                }
            writer.delimiter(
                1,
                length: WireSize.int64(1, status.rawValue) + WireSize.int64(2, remaining) + WireSize.int64(3, granted))
            writer.int64(1, status.rawValue)
            writer.int64(2, remaining)
            writer.int64(3, granted)
        }
        return PeerResponse(
            status: 200, headers: [("content-type", "application/protobuf")],
            body: writer.bytes)
    }

    /// Nil if the response is of no use.
    static func outcome(_ response: PeerResponse, of questions: [LeaseQuestion]) -> ConsensusErrand.Outcome? {
        if response.status == 404 { return .leases(nil) }
        guard response.status == 200 else { return nil }
        var answers: [LeaseAnswer] = []
        let isWhole = read(response.body) { (reader, tag) throws(WireError) in
            guard tag.field == 1, answers.count < questions.count else { return try reader.skip(tag) }
            answers.append(try answer(try reader.bytes(tag), to: questions[answers.count]))
        }
        return isWhole && answers.count == questions.count ? .leases(answers) : nil
    }

    private static func answer(_ bytes: UnsafeRawBufferPointer, to question: LeaseQuestion) throws(WireError)
        -> LeaseAnswer
    {
        var reader = WireReader(bytes)
        var status: Status?
        var report = LeaseReport()
        while let tag = try reader.next() {
            switch tag.field {
            case 1: status = Status(rawValue: try reader.int64(tag))
            case 2: report.remainingTTL = try reader.int64(tag)
            case 3: report.grantedTTL = try reader.int64(tag)
            default: try reader.skip(tag)
            }
        }
        switch status {
        case .renewed where question.kind == .renewal: return .renewed(ttl: report.remainingTTL)
        case .report where question.kind != .renewal: return .report(report)
        case .gone: return .gone
        case .notPrimary: return .notPrimary
        default: return .timedOut
        }
    }

    /// Reads the fields of `body`; false if it is damaged.
    private static func read(_ body: [UInt8], _ field: (inout WireReader, WireTag) throws(WireError) -> Void) -> Bool {
        body.withUnsafeBytes { bytes in
            var reader = WireReader(bytes)
            do throws(WireError) {
                while let tag = try reader.next() { try field(&reader, tag) }
                return true
            } catch {
                return false
            }
        }
    }
}
