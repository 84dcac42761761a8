import EtcdClient
import EtcdCommandLine
import EtcdMessages
import EtcdRPCClient

/// A call without the client, whose start takes longer than the call. Whatever the client could do better is left to it.
struct DirectCall {
    private let host: String
    private let port: Int

    /// Nil if there is more to do than to ask: to choose among endpoints, to encrypt or to log in.
    init?(_ configuration: Etcd.Configuration) {
        guard
            configuration.tls == nil, configuration.credentials == nil, configuration.token == nil,
            configuration.endpoints.count == 1, configuration.endpoints[0].isSecure != true,
            case .host(let host, let port) = configuration.endpoints[0].address
        else { return nil }
        (self.host, self.port) = (host, port)
    }

    /// The reply; nil if the client is to make the call in the time that is left.
    func make(_ method: EtcdMethod, _ request: [UInt8], isRepeatable: Bool, within limit: Duration) throws -> [UInt8]? {
        let deadline = ContinuousClock.now + limit
        let answer = WaitingCall.make(
            method, request, address: host, port: port, userAgent: "swift-etcd-client", within: limit)
        let isLate = ContinuousClock.now >= deadline
        guard let answer else {
            if isLate { throw CommandFailure(unreached: "\(host):\(port): connecting timed out") }
            return nil
        }
        switch answer.outcome {
        case .succeeded:
            guard let reply = answer.reply else { throw EtcdClient.EtcdError(.internal, "the member sent no reply") }
            return reply
        case .unprocessed:
            if isLate { throw EtcdClient.EtcdError.deadlineExceeded }
            return nil
        case .failed(let error):
            guard !isLate, Self.mayRetry(error, isRepeatable: isRepeatable) else { throw EtcdClient.EtcdError(error) }
            return nil
        }
    }

    /// Whether another attempt may help and cannot carry out a write twice.
    static func mayRetry(_ error: EtcdMessages.EtcdError, isRepeatable: Bool) -> Bool {
        // These are said before a request is proposed.
        let untouched: [EtcdMessages.EtcdError] = [.noLeader, .tooManyRequests, .notSupportedForLearner]
        if untouched.contains(where: { $0.message == error.message }) { return true }
        return isRepeatable && (error.code == .unavailable || error.code == .deadlineExceeded)
    }
}
