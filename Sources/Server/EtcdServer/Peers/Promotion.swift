import EtcdAPI
import EtcdConsensus
import EtcdMemberCore
import EtcdMembership
import EtcdPeerTransport

/// The request by which other members ask the leader to promote a learner.
enum Promotion {
    /// The learner's id follows in decimal.
    static let path = "/members/promote/"

    /// etcd's leaders check the caller again, by `token`.
    static func request(_ id: UInt64, token: String?) -> PeerRequest {
        let isText = token?.utf8.allSatisfy { (0x21..<0x7F).contains($0) } ?? false
        return PeerRequest("POST", "\(path)\(id)", headers: isText ? [("authorization", token ?? "")] : [])
    }

    /// What the leader's response says; nil if it names no result.
    static func result(_ answer: PeerResponse) -> Result<[Member], MembershipChangeError>? {
        let text = String(decoding: answer.body, as: UTF8.self)
        switch answer.status {
        case 200: return MemberJSON.members(answer.body).map { .success($0) }
        case 404: return .failure(.refused(.idNotFound))
        case 412:
            // Both have the same status.
            let refusals: [Cluster.Refusal] = [.learnerNotReady, .memberNotLearner]
            return refusals.first { text.contains($0.description) }.map { .failure(.refused($0)) }
        default: return nil
        }
    }
}

extension PeerService {
    /// Promotes the member that `call` names, if this member leads.
    func promote(_ call: PeerCall) {
        if refuseAllBut(["POST"], call) { return }
        let text = call.request.path.dropFirst(Promotion.path.count)
        let clusterID = ("x-etcd-cluster-id", Identity.text(status.clusterID))
        @Sendable func respond(_ response: PeerResponse) {
            var response = response
            response.headers.append(clusterID)
            call.respond(response)
        }
        guard let id = UInt64(text) else {
            return respond(PeerResponse(status: 404, text: "member \(text) not found in cluster\n"))
        }
        member.ask(
            .promoteForPeer(id) { [logger] result in
                switch result {
                case .success(let members):
                    respond(
                        PeerResponse(
                            status: 200, headers: [("content-type", "application/json")],
                            body: MemberJSON.encode(members) + Array("\n".utf8)))
                case .failure(let error):
                    logger.warning(
                        "failed to promote a member",
                        metadata: [
                            "member-id": .string(Identity.text(id)), "error": .string(error.clientError.message),
                        ])
                    respond(Self.refusal(error))
                }
            })
    }

    private static func refusal(_ error: MembershipChangeError) -> PeerResponse {
        switch error {
        case .refused(let refusal) where refusal == .idNotFound:
            return PeerResponse(status: 404, text: "\(refusal)\n")
        case .refused(let refusal) where refusal == .learnerNotReady || refusal == .memberNotLearner:
            return PeerResponse(status: 412, text: "\(refusal)\n")
        default:
            return PeerResponse(
                status: 500, headers: [("content-type", "application/json")],
                body: Array("{\"message\":\"Internal Server Error\"}".utf8))
        }
    }
}
