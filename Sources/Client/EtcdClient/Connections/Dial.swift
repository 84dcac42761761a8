internal import EtcdMessages
internal import EtcdRPCClient
internal import NIOCore

/// One attempt to connect to an endpoint, at all its addresses. The first connection that is ready wins (RFC 8305).
final class Dial {
    /// How long an address has before the next one is tried in parallel, as the RFC recommends.
    private static let headStart = TimeAmount.milliseconds(250)

    private let endpoint: Endpoint
    private let configuration: Configuration
    private let keepalive: Connection.Keepalive
    private let surroundings: any Surroundings
    private var done: ((Result<Connection, EtcdMessages.EtcdError>) -> Void)?
    private var routes: ArraySlice<any Route> = []
    private var connections: [Connection] = []
    private var reasons: [String] = []
    private var nextRoute: ScheduledWork?
    private var deadline: ScheduledWork?

    /// Starts the attempt. `done` is called once, asynchronously, unless the attempt is cancelled.
    init(
        _ endpoint: Endpoint, _ configuration: Configuration, _ keepalive: Connection.Keepalive,
        _ surroundings: any Surroundings, done: @escaping (Result<Connection, EtcdMessages.EtcdError>) -> Void
    ) {
        self.endpoint = endpoint
        self.configuration = configuration
        self.keepalive = keepalive
        self.surroundings = surroundings
        self.done = done
        // Covers name resolution, TCP, TLS and the server's SETTINGS.
        if configuration.connectTimeout > .zero {
            deadline = surroundings.schedule(in: TimeAmount(configuration.connectTimeout)) { [self] in
                note("no response within the connect timeout")
                fail()
            }
        }
        surroundings.findRoutes(to: endpoint) { [self] result in
            switch result {
            case .success(let found): routes = found[...]
            case .failure(let error): note(error.message)
            }
            tryNext()
        }
    }

    private func tryNext() {
        nextRoute.take()?.cancel()
        guard done != nil else { return }
        guard let route = routes.popFirst() else {
            if connections.isEmpty { fail() }
            return
        }
        let session = ClientSession(
            scheme: configuration.isSecure(endpoint) ? "https" : "http", authority: endpoint.authority,
            userAgent: "swift-etcd-client")
        connections.append(
            Connection(over: route, session: session, keepalive: keepalive, surroundings: surroundings, tell: heard))
        if !routes.isEmpty { nextRoute = surroundings.schedule(in: Self.headStart, tryNext) }
    }

    private func heard(_ connection: Connection, _ event: Connection.Event) {
        switch event {
        case .ready:
            connections.removeAll { $0 === connection }
            end(.success(connection))
        case .ended(let error):
            connections.removeAll { $0 === connection }
            note(error.message)
            tryNext()
        case .draining, .heard, .quiet, .unhealthy: break
        }
    }

    private func note(_ reason: String) { if !reasons.contains(reason) { reasons.append(reason) } }

    private func fail() { end(.failure(EtcdMessages.EtcdError(.unavailable, reasons.joined(separator: ", ")))) }

    private func end(_ result: Result<Connection, EtcdMessages.EtcdError>) {
        let done = done
        cancel()
        done?(result)
    }

    func cancel() {
        done = nil
        nextRoute.take()?.cancel()
        deadline.take()?.cancel()
        for connection in connections { connection.close(.canceled) }
    }
}
