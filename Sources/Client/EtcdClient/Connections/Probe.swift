internal import EtcdMessages
internal import EtcdRPCClient

/// Asks whether a member would serve calls, by gRPC's health check. Unlike a ping, that reaches the member behind a proxy, and no
/// member limits how often it may come.
final class Probe: CallObserver {
    private static let path = "/grpc.health.v1.Health/Check"
    /// The reply of a member that does not serve for the moment, as while it defragments.
    private static let notServing: [UInt8] = [8, 2]

    private let connection: any CallConnection
    private var remote: RemoteCall?
    private var reply: [UInt8] = []
    private var answered: ((_ objection: EtcdMessages.EtcdError?) -> Void)?

    /// A probe that tells `answered` what speaks against the member, if anything.
    init(over connection: any CallConnection, answered: @escaping (_ objection: EtcdMessages.EtcdError?) -> Void) {
        self.connection = connection
        self.answered = answered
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
            if reply == Self.notServing { objection = EtcdMessages.EtcdError(.unavailable, "it is not serving") }
        case .unprocessed(let error): objection = error
        // Any other refusal, such as that of a proxy without the method, comes from somebody who answers.
        case .failed(let error):
            if error.code == .unavailable || error.is(.notSupportedForLearner) { objection = error }
        }
        answered.take()?(objection)
    }
}
