import EtcdConsensus
import EtcdPeerTransport
import FoundationEssentials

/// The request that carries an ``UnfitNotice`` to the leader. Upstream etcd responds with 404.
enum UnfitRequest {
    static let path = OwnProtocol.path("unfit")

    private struct Body: Codable {
        var clusterID: UInt64
        var notice: UnfitNotice
    }

    static func request(_ notice: UnfitNotice, clusterID: UInt64) -> PeerRequest {
        let body = try? JSONEncoder().encode(Body(clusterID: clusterID, notice: notice))
        return PeerRequest("POST", path, headers: [("content-type", "application/json")], body: Array(body ?? Data()))
    }

    static func answer(_ call: PeerCall, by service: PeerService) {
        if service.refuseAllBut(["POST"], call) { return }
        guard let body = try? JSONDecoder().decode(Body.self, from: Data(call.request.body)) else {
            return call.respond(PeerResponse(status: 400, text: "error unmarshalling request\n"))
        }
        guard body.clusterID == service.status.clusterID else {
            return call.respond(PeerResponse(status: 412, text: "cluster ID mismatch\n"))
        }
        service.member.ask(.noteUnfit(body.notice))
        call.respond(PeerResponse(status: 200, text: ""))
    }
}
