import EtcdMemberCore
import EtcdRPC
import EtcdStoreV2

/// `/v2/stats` and its contents.
extension StoreV2Service {
    func storeStatistics(_ call: HTTPCall) {
        if refuseAllBut(["GET"], call) { return }
        member.ask(.statisticsOfStoreV2 { Self.respond(call, $0) })
    }

    func selfStatistics(_ call: HTTPCall) {
        if refuseAllBut(["GET"], call) { return }
        Self.respond(call, observation.ownStatistics(name: name, id: status.memberID))
    }

    func leaderStatistics(_ call: HTTPCall) {
        if refuseAllBut(["GET"], call) { return }
        let overview = member.overview
        let members = Array(overview.cluster.members.keys)
        guard let body = observation.followerStatistics(of: overview.header.memberID, members) else {
            return call.respond(
                HTTPResponse(
                    status: 403, headers: [("content-type", "application/json")],
                    body: MembersText.message("not current leader")))
        }
        Self.respond(call, body)
    }

    private static func respond(_ call: HTTPCall, _ body: [UInt8]) {
        call.respond(HTTPResponse(status: 200, headers: [("content-type", "application/json")], body: body))
    }
}
