import EtcdClient
import EtcdMessages
import EtcdRPC

/// `etcdserverpb.Cluster`, and calls that must reach a specific member.
final class ClusterCalls: @unchecked Sendable {
    private let calls: PassedCalls
    private let registration: Registration
    /// Whether member lists show proxies instead of members.
    private let isHidden: Bool

    init(_ calls: PassedCalls, _ registration: Registration, isHidden: Bool) {
        self.calls = calls
        self.registration = registration
        self.isHidden = isHidden
    }

    var methods: [String: Method] {
        [
            EtcdMethod.memberList.path: .unary { [self] call, message in
                if isHidden { call.respond(registration.members()) } else { calls.pass(.memberList, call, message) }
            },
            EtcdMethod.moveLeader.path: .unary { [self] call, message in
                askLeader(.moveLeader, call, message, triesLeft: calls.upstream.endpointCount)
            },
        ]
    }

    /// Tries one member after another until it reaches the leader.
    private func askLeader(_ method: EtcdMethod, _ call: UnaryCall, _ message: [UInt8], triesLeft: Int) {
        let upstream = calls.upstream
        let asked = upstream.call(
            method, message, as: Caller(call.metadata), isRepeatable: false,
            deadline: call.deadline
        ) { [self] result in
            switch result {
            case .success(let reply): call.respond(reply)
            case .failure(let error as EtcdClient.EtcdError)
            where error.message == EtcdMessages.EtcdError.notLeader.message && triesLeft > 0:
                askLeader(method, call, message, triesLeft: triesLeft - 1)
                upstream.flush()
            case .failure(let error): call.fail(Status(error))
            }
        }
        call.onCancel { _ in asked.cancel() }
    }
}
