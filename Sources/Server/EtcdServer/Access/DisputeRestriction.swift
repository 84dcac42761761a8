import EtcdRPC
import Synchronization

/// Keeps clients from a store that may be wrong. What an operator needs is still served, and so are leases, which must not expire
/// meanwhile.
final class DisputeRestriction: Sendable {
    private static let services = ["/etcdserverpb.KV/", "/etcdserverpb.Watch/", "/v3lockpb.", "/v3electionpb."]
    /// Clients take a call with this code to another member.
    private static let refusal = Status(
        .unavailable, "etcdserver: this member's store differs from another's; run `etcdctl doctor`")

    private let status: MemberStatus
    private let streams = OpenStreams()

    init(status: MemberStatus) {
        self.status = status
    }

    private var refuses: Bool { status.isDisputed.load(ordering: .relaxed) }

    /// Called in every turn of the member.
    func note(refusesClients: Bool) {
        if refusesClients != refuses { status.isDisputed.store(refusesClients, ordering: .relaxed) }
        if refusesClients { streams.endAll(with: Self.refusal) }
    }

    func guarding(_ method: Method, at path: String) -> Method {
        guard Self.services.contains(where: path.hasPrefix) else { return method }
        switch method {
        case .unary(let body):
            return .unary { [self] call, message in refuses ? call.fail(Self.refusal) : body(call, message) }
        case .stream(let open):
            return .stream { [self] call in
                guard refuses else { return streams.add(open(call), of: call) }
                call.finish(Self.refusal)
                return RefusedStream()
            }
        }
    }
}
