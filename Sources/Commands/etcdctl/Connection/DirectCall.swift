import EtcdClient
import EtcdCommandLine
import EtcdMessages
import EtcdRPCClient
import EtcdTunnel

/// A call that bypasses the client, whose startup takes longer than the call. Anything more complex is left to the
/// client.
struct DirectCall {
    private let host: String
    private let port: Int

    /// Nil if the call needs endpoint selection, TLS or authentication, or may need a proxy.
    init?(_ configuration: Etcd.Configuration) {
        guard
            configuration.tls == nil, configuration.credentials == nil, configuration.token == nil,
            configuration.endpoints.count == 1, configuration.endpoints[0].isSecure != true,
            case .host(let host, let port) = configuration.endpoints[0].address,
            (try? Proxies.environment.proxy(for: host, port: port, isSecure: true)) == nil
        else { return nil }
        (self.host, self.port) = (host, port)
    }

    /// The response; nil if the client should make the call in the remaining time.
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
            guard let reply = answer.reply else { throw EtcdClient.EtcdError(.internal, "the member sent no response") }
            return reply
        case .unprocessed:
            if isLate { throw EtcdClient.EtcdError.deadlineExceeded }
            return nil
        case .failed(let error):
            guard !isLate, Self.mayRetry(error, isRepeatable: isRepeatable) else { throw EtcdClient.EtcdError(error) }
            return nil
        }
    }

    /// Whether a retry may help and cannot apply a write twice.
    static func mayRetry(_ error: EtcdMessages.EtcdError, isRepeatable: Bool) -> Bool {
        // These errors occur before a request is proposed.
        let untouched: [EtcdMessages.EtcdError] = [.noLeader, .tooManyRequests, .notSupportedForLearner]
        if untouched.contains(where: { $0.message == error.message }) { return true }
        return isRepeatable && (error.code == .unavailable || error.code == .deadlineExceeded)
    }
}
