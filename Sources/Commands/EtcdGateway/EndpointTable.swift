import EtcdSockets
import Glibc
import Logging
import Synchronization

/// The gateway's endpoints and their state, shared by all its threads.
final class EndpointTable: Sendable {
    private struct State {
        var endpoints: [GatewayEndpoint]
        var choice: EndpointChoice
    }

    /// The connect timeout while another endpoint or address is left to try.
    private static let connectTimeoutMilliseconds: Int64 = 5_000
    /// The last one gets etcd's: all may be slow alike.
    private static let lastConnectTimeoutMilliseconds: Int64 = 30_000

    private let state: Mutex<State>
    private let interval: Duration
    private let logger: Logger

    init(_ endpoints: [GatewayEndpoint], retryingAfter interval: Duration, logger: Logger) {
        state = Mutex(State(endpoints: endpoints, choice: EndpointChoice(endpoints.map(\.rank))))
        self.interval = interval
        self.logger = logger
    }

    /// The next endpoint to try after `tried`, with its addresses.
    func next(after tried: [Int]) -> (index: Int, addresses: [GatewayAddress])? {
        state.withLock { state in
            state.choice.next(after: tried) { Int.random(in: 0..<$0) }.map { ($0, state.endpoints[$0].addresses) }
        }
    }

    /// In milliseconds, for the last of `tried`.
    func connectTimeout(_ tried: [Int], hasOtherAddress: Bool) -> Int64 {
        hasOtherAddress || state.withLock { tried.count < $0.endpoints.count }
            ? Self.connectTimeoutMilliseconds : Self.lastConnectTimeoutMilliseconds
    }

    func failed(_ endpoint: Int, _ reason: String) {
        let text = state.withLock { state -> String? in
            guard state.choice.isActive[endpoint] else { return nil }
            state.choice.setActive(endpoint, false)
            return state.endpoints[endpoint].text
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
            return state.endpoints[endpoint].text
        }
        if let text { logger.info("activated", metadata: ["address": .string(text)]) }
    }

    /// Periodically probes inactive endpoints and resolves host names again. Never returns.
    func watch() -> Never {
        let pause = UInt32(clamping: max(1, interval.components.seconds))
        while true {
            sleep(pause)
            let (endpoints, isActive) = state.withLock { ($0.endpoints, $0.choice.isActive) }
            for (index, endpoint) in endpoints.enumerated() {
                let found = GatewayAddress.find(endpoint.host, endpoint.port)
                if !found.isEmpty, found != endpoint.addresses {
                    state.withLock { $0.endpoints[index].addresses = found }
                }
                guard !isActive[index] else { continue }
                if (found.isEmpty ? endpoint.addresses : found).contains(where: Self.answers) {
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
