import EtcdDataDirectory
import EtcdMemberCore
import EtcdMembership
import EtcdMetrics
import EtcdPeerTransport
import EtcdRepair
import Logging

/// Answers what other members ask on the peer port, apart from Raft's traffic.
///
/// This folder contains both sides of these requests: the senders, ``ErrandRunner`` and ``PeerQueries``, and the
/// responses, as extensions of this class. Begin with ``answer(_:)``, which lists the requests by path.
final class PeerService: Sendable {
    let member: MemberThread
    private let batchers: RequestBatchers
    let status: MemberStatus
    let hashes: HashStore
    private let paths: MemberPaths
    let metrics: MemberMetrics
    let logger: Logger

    init(
        member: MemberThread, batchers: RequestBatchers, status: MemberStatus, hashes: HashStore, paths: MemberPaths,
        metrics: MemberMetrics, logger: Logger
    ) {
        self.metrics = metrics
        self.paths = paths
        self.logger = logger
        self.member = member
        self.batchers = batchers
        self.status = status
        self.hashes = hashes
    }

    /// Answers `call`, at once or later.
    func answer(_ call: PeerCall) {
        switch call.request.path {
        case "/version": version(call)
        case "/members": members(call)
        case HashStore.path: hashKV(call)
        case RepairProtocol.historyPath: reportHistory(call)
        case RepairProtocol.precedentsPath: reportPrecedents(call)
        case RepairProtocol.storePath: offerStore(call)
        case Standing.path: standing(call)
        case StoredPut.path: giveStoredPut(call)
        case LeaseInternal.renewalPath: renewLease(call)
        case LeaseInternal.questionPath: leaseTimeToLive(call)
        case LeaseBatch.path: answerLeaseBatch(call)
        case let path where path.hasPrefix(Promotion.path): promote(call)
        case "/downgrade/enabled": downgradeEnabled(call)
        case ConditionRequest.path: ConditionRequest.answer(call, by: self)
        case UnfitRequest.path: UnfitRequest.answer(call, by: self)
        default: call.respond(PeerResponse(status: 404, text: "404 page not found\n"))
        }
    }

    /// Refuses `call` unless its method is one of `methods`.
    func refuseAllBut(_ methods: [String], _ call: PeerCall) -> Bool {
        if methods.contains(call.request.method) { return false }
        var response = PeerResponse(status: 405, text: "Method Not Allowed\n")
        response.headers.append(("allow", methods.joined(separator: ", ")))
        call.respond(response)
        return true
    }

    private func version(_ call: PeerCall) {
        if refuseAllBut(["GET", "HEAD"], call) { return }
        let overview = member.overview
        guard let versions = overview.versionsForPeers else {
            return call.respond(PeerResponse(status: 503, text: "this member has not joined its cluster yet\n"))
        }
        call.respond(
            PeerResponse(
                status: 200,
                headers: [("content-type", "application/json"), ("server", PeerQueries.Versions.ownProduct)],
                body: versions))
    }

    /// For `doctor`. As in etcd, the client port is silent until the member is ready, and its store may be the only good one.
    private func standing(_ call: PeerCall) {
        if refuseAllBut(["GET"], call) { return }
        Standing(member.overview, paths).answer(call, database: paths.database)
    }

    /// Answers whether the cluster is being downgraded. New members ask this before they join.
    private func downgradeEnabled(_ call: PeerCall) {
        if refuseAllBut(["GET"], call) { return }
        let headers = [("x-etcd-cluster-id", Identity.text(status.clusterID))]
        batchers.readLinearizably { [member] view in
            switch view {
            case .success:
                let overview = member.overview
                let isEnabled = overview.cluster.downgradeTarget != nil
                call.respond(
                    PeerResponse(
                        status: 200, headers: headers + [("content-type", "text/plain")],
                        body: Array("\(isEnabled)".utf8)))
            case .failure(let error):
                call.respond(
                    PeerResponse(status: 500, headers: headers, body: Array("failed linearized read: \(error)\n".utf8)))
            }
        }
    }

    private func members(_ call: PeerCall) {
        if refuseAllBut(["GET", "HEAD"], call) { return }
        let overview = member.overview
        let cluster = overview.cluster
        call.respond(
            PeerResponse(
                status: 200,
                headers: [
                    ("content-type", "application/json"), ("x-etcd-cluster-id", Identity.text(cluster.id)),
                ],
                body: MemberJSON.encode(cluster.sortedMembers) + Array("\n".utf8)))
    }
}
