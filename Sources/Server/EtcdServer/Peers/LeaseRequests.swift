import EtcdConsensus
import EtcdMemberCore
import EtcdMembership
import EtcdMetrics
import EtcdPeerTransport
import EtcdWireFormat

/// How the leader answers the requests about leases that other members forward.
extension PeerService {
    /// Renews the lease that `call` names.
    func renewLease(_ call: PeerCall) {
        if refuseAllBut(["POST"], call) { return }
        guard let lease = Self.renewedLease(call.request.body) else { return Self.refuseUnreadable(call) }
        answer(LeaseQuestion(.renewal, lease), of: call)
    }

    /// Responds with the remaining TTL of the lease in `call`.
    func leaseTimeToLive(_ call: PeerCall) {
        if refuseAllBut(["POST"], call) { return }
        guard let question = LeaseInternal.question(in: call.request.body) else { return Self.refuseUnreadable(call) }
        answer(LeaseQuestion(question.keys ? .keys : .timeToLive, question.lease), of: call)
    }

    /// Answers all questions of a ``LeaseBatch``.
    func answerLeaseBatch(_ call: PeerCall) {
        if refuseAllBut(["POST"], call) { return }
        guard let batch = LeaseBatch.questions(in: call.request.body) else { return Self.refuseUnreadable(call) }
        guard batch.clusterID == status.clusterID else {
            return call.respond(PeerResponse(status: 412, text: "cluster ID mismatch\n"))
        }
        member.ask(request(for: batch.questions) { call.respond(LeaseBatch.response($0)) })
    }

    /// As in etcd, a renewal counts at the leader.
    private func request(for questions: [LeaseQuestion], _ reply: @escaping ConsensusRequest.Reply<[LeaseAnswer]>)
        -> ConsensusRequest
    {
        .leasesForPeer(questions) { [metrics] answers in
            for case .renewed in answers { metrics.leases.renewed.add() }
            reply(answers)
        }
    }

    private func answer(_ question: LeaseQuestion, of call: PeerCall) {
        member.ask(
            request(for: [question]) { answers in
                switch answers[0] {
                case .renewed(let ttl):
                    // etcd leaves the header out.
                    var writer = WireWriter()
                    writer.int64(2, question.lease)
                    writer.int64(3, ttl)
                    Self.respond(call, writer.bytes)
                case .report(let found): Self.respond(call, LeaseInternal.response(lease: question.lease, found))
                case .gone: call.respond(PeerResponse(status: 404, text: "lease not found\n"))
                case .notPrimary: call.respond(PeerResponse(status: 400, text: "not a primary lessor\n"))
                case .timedOut: Self.respondLate(call)
                }
            })
    }

    private static func renewedLease(_ body: [UInt8]) -> Int64? {
        body.withUnsafeBytes { bytes in
            var id: Int64 = 0
            var reader = WireReader(bytes)
            do throws(WireError) {
                while let tag = try reader.next() {
                    if tag.field == 1 { id = try reader.int64(tag) } else { try reader.skip(tag) }
                }
            } catch {
                return nil
            }
            return id
        }
    }

    private static func respond(_ call: PeerCall, _ body: [UInt8]) {
        call.respond(PeerResponse(status: 200, headers: [("content-type", "application/protobuf")], body: body))
    }

    private static func refuseUnreadable(_ call: PeerCall) {
        call.respond(PeerResponse(status: 400, text: "error unmarshalling request\n"))
    }

    private static func respondLate(_ call: PeerCall) {
        call.respond(
            PeerResponse(status: 408, text: "waiting for node to catch up its applied index has timed out\n"))
    }
}
