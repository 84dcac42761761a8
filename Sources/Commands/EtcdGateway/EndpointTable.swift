import EtcdResolver
import Glibc
import Logging
import Synchronization

/// The gateway's endpoints and their state, shared by all its threads.
final class EndpointTable: Sendable {
    typealias Resolved = @Sendable ([GatewayAddress]) -> Void

    private struct State {
        var choice: EndpointChoice
        /// By endpoint, the connections that wait for the lookup under way.
        var lookups: [Int: [Resolved]] = [:]
    }

    /// The connect timeout while another endpoint is left to try.
    private static let connectTimeoutMilliseconds: Int64 = 5_000
    /// The last one gets etcd's, and so does a lookup: all may be slow alike.
    static let lastConnectTimeoutMilliseconds: Int64 = 30_000

    private let endpoints: [GatewayEndpoint]
    /// By endpoint; empty for a name.
    let literals: [[GatewayAddress]]
    private let state: Mutex<State>
    private let interval: Duration
    private let logger: Logger

    init(_ endpoints: [GatewayEndpoint], retryingAfter interval: Duration, logger: Logger) {
        self.endpoints = endpoints
        literals = endpoints.map { GatewayAddress.numeric($0.host, $0.port) }
        state = Mutex(State(choice: EndpointChoice(endpoints.map(\.rank))))
        self.interval = interval
        self.logger = logger
    }

    /// The next endpoint to try after `tried`.
    func next(after tried: [Int]) -> Int? {
        state.withLock { $0.choice.next(after: tried) { Int.random(in: 0..<$0) } }
    }

    /// Looks a name up for a connection, and calls `resolved` on another thread. As in etcd nothing is remembered: a pod's former
    /// address may be another cluster's by now.
    func resolve(_ endpoint: Int, _ resolved: @escaping Resolved) {
        let isFirst = state.withLock { state in
            state.lookups[endpoint, default: []].append(resolved)
            return state.lookups[endpoint]?.count == 1
        }
        guard isFirst else { return }
        NameService.apart { [self] in
            let found = GatewayAddress.find(endpoints[endpoint].host, endpoints[endpoint].port)
            for resolved in state.withLock({ $0.lookups.removeValue(forKey: endpoint) }) ?? [] { resolved(found) }
        }
    }

    /// In milliseconds, for the last of `tried`.
    func connectTimeout(_ tried: [Int]) -> Int64 {
        tried.count < endpoints.count
            ? Self.connectTimeoutMilliseconds : Self.lastConnectTimeoutMilliseconds
    }

    func failed(_ endpoint: Int, _ reason: String) {
        let text = state.withLock { state -> String? in
            guard state.choice.isActive[endpoint] else { return nil }
            state.choice.setActive(endpoint, false)
            return endpoints[endpoint].text
        }
        guard let text else { return }
        logger.warning(
            "deactivated endpoint",
            metadata: [
                "address": .string(text), "interval": "\(interval.components.seconds)s", "error": .string(reason),
            ])
    }

    func answered(_ endpoint: Int) {
        let text = state.withLock { state -> String? in
            guard !state.choice.isActive[endpoint] else { return nil }
            state.choice.setActive(endpoint, true)
            return endpoints[endpoint].text
        }
        if let text { logger.info("activated", metadata: ["address": .string(text)]) }
    }

    /// Periodically probes inactive endpoints. Never returns.
    func watch() -> Never {
        let pause = UInt32(clamping: max(1, interval.components.seconds))
        while true {
            sleep(pause)
            let isActive = state.withLock { $0.choice.isActive }
            for (index, endpoint) in endpoints.enumerated() where !isActive[index] {
                if GatewayAddress.find(endpoint.host, endpoint.port).contains(where: Self.answers) {
                    answered(index)
                } else {
                    logger.warning(
                        "failed to activate endpoint (stay inactive for another interval)",
                        metadata: ["address": .string(endpoint.text), "interval": "\(interval.components.seconds)s"])
                }
            }
        }
    }

    /// Whether an address accepts connections. Blocks.
    private static func answers(_ address: GatewayAddress) -> Bool {
        let descriptor = socket(address.family, Int32(SOCK_STREAM.rawValue) | Int32(SOCK_CLOEXEC.rawValue), 0)
        guard descriptor >= 0 else { return false }
        defer { close(descriptor) }
        // The send timeout also bounds `connect`.
        var timeout = timeval(tv_sec: Int(connectTimeoutMilliseconds / 1_000), tv_usec: 0)
        setsockopt(descriptor, SOL_SOCKET, SO_SNDTIMEO, &timeout, socklen_t(MemoryLayout<timeval>.size))
        return address.call { connect(descriptor, $0, $1) } == 0
    }
}
