/// The log line about a peer that is unreachable or rejects this member. Start scripts search the log for etcd's
/// messages and for its exact `error`.
struct PeerComplaint: Equatable {
    var message = "prober detected unhealthy status"
    var error: String
    /// What an operator can do.
    var advice = "check that the member is running and reachable at this address"

    init(_ reason: TransportError) {
        error = "\(reason)"
        guard case .status(_, let text) = reason else {
            if error.contains("tls: ") { advice = "check the peer certificates and CA files of both members" }
            return
        }
        advice = "the peer rejects this member; see its log"
        if text.hasPrefix(PeerRefusal.clusterMismatch.text) {
            message = "request sent was ignored by remote peer due to cluster ID mismatch"
            error = PeerRefusal.clusterMismatch.text
            advice =
                "the two belong to different clusters: compare --initial-cluster and --initial-cluster-token, "
                + "and look for a data directory of an earlier cluster"
        } else if text.hasPrefix(PeerRefusal.incompatibleVersion.text) {
            message = "request sent was ignored by remote peer due to server version incompatibility"
            error = PeerRefusal.incompatibleVersion.text
            advice = "run versions that are at most one minor version apart"
        } else if text.hasPrefix(PeerRefusal.receiverMismatch.text) {
            advice = "another member responds at this address: correct it with `etcdctl member update`"
        } else if text.hasPrefix(PeerRefusal.unknownSender.text) {
            advice = "the peer does not know this member yet, which is normal while it starts or catches up"
        }
    }

    /// etcd's message about a request that this member refuses.
    static func message(refusing refusal: PeerRefusal) -> String {
        switch refusal.text {
        case PeerRefusal.clusterMismatch.text: "request cluster ID mismatch"
        case PeerRefusal.receiverMismatch.text: "ignored streaming request; ID mismatch"
        default: "rejected a peer's request"
        }
    }
}
