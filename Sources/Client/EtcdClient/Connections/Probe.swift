internal import EtcdMessages
internal import EtcdRPCClient

/// Checks whether a member would serve calls, with gRPC's health check. Unlike a ping, it reaches the member behind a
/// proxy, and members do not limit its rate.
final class Probe: CallObserver {
    private static let path = "/grpc.health.v1.Health/Check"
    /// The response of a member that is temporarily not serving, as during defragmentation.
    private static let notServing: [UInt8] = [8, 2]

    private let connection: any CallConnection
    private var remote: RemoteCall?
    private var reply: [UInt8] = []
    private var answered: ((_ objection: EtcdMessages.EtcdError?) -> Void)?
    /// The result, if it came before anybody waited for it.
    private var result: EtcdMessages.EtcdError??

    init(over connection: any CallConnection) {
        self.connection = connection
    }

    /// Calls `answered` with the reason why the member is unhealthy, or nil; at once if that is known.
    func whenAnswered(_ answered: @escaping (_ objection: EtcdMessages.EtcdError?) -> Void) {
        if let objection = result { answered(objection) } else { self.answered = answered }
    }

    func send() {
        let remote = RemoteCall(observer: self, carriesMetadata: false)
        self.remote = remote
        connection.open(remote, path: Self.path, extra: leaderRequirement)
        connection.send([], on: remote, isLast: true)
        connection.flush()
    }

    func cancel() {
        answered = nil
        if let remote = remote.take() { connection.cancel(remote) }
    }

    func received(_ message: [UInt8]) { reply = message }

    func finished(_ outcome: CallOutcome) {
        remote = nil
        var objection: EtcdMessages.EtcdError?
        switch outcome {
        case .succeeded:
            if reply == Self.notServing {
                objection = EtcdMessages.EtcdError(.unavailable, "the member is not serving")
            }
        case .unprocessed(let error): objection = error
        // Any other error, such as that of a proxy without the method, shows that the server responds.
        case .failed(let error):
            if error.code == .unavailable || error.is(.notSupportedForLearner) { objection = error }
        }
        result = .some(objection)
        answered.take()?(objection)
    }
}
