internal import EtcdMessages
internal import EtcdRPCClient
internal import EtcdTunnel
internal import NIOCore

/// One attempt to connect to an endpoint, at all its addresses. The first connection that is ready wins (RFC 8305).
final class Dial {
    /// A connection that is ready, and the probe that left with its first bytes.
    typealias Outcome = Result<(connection: Connection, probe: Probe?), EtcdMessages.EtcdError>

    /// How long an attempt that has timed out may still succeed: gRPC's connect timeout, which etcd's client never shortens.
    private static let maximumTimeout = TimeAmount.seconds(20)

    private let endpoint: Endpoint
    private let configuration: Configuration
    private let keepalive: Connection.Keepalive
    private let surroundings: any Surroundings
    private let sendsProbe: Bool
    private var done: ((Dial, Outcome) -> Void)?
    private var routes: ArraySlice<any Route> = []
    private var pendingLookups = 0
    /// It comes last, so that a proxy which is set for the web stands before no member that can be reached.
    private var tunnelLookup: RouteLookup?
    private var connections: [(connection: Connection, probe: Probe?)] = []
    private var reasons: [String] = []
    private var nextRoute: ScheduledWork?
    private var deadline: ScheduledWork?

    /// Starts the attempt. `done` is called asynchronously, unless the attempt is cancelled: with a failure at the connect timeout,
    /// and when the attempt ends.
    init(
        _ endpoint: Endpoint, _ configuration: Configuration, _ keepalive: Connection.Keepalive,
        _ surroundings: any Surroundings, sendsProbe: Bool, done: @escaping (Dial, Outcome) -> Void
    ) {
        self.endpoint = endpoint
        self.configuration = configuration
        self.keepalive = keepalive
        self.surroundings = surroundings
        self.sendsProbe = sendsProbe
        self.done = done
        // Covers name resolution, TCP, TLS and the server's SETTINGS.
        if configuration.connectTimeout > .zero {
            deadline = surroundings.schedule(in: TimeAmount(configuration.connectTimeout), timedOut)
        }
        tunnelLookup = surroundings.tunnelLookup(for: endpoint)
        // Behind a proxy, name servers may be silent.
        if tunnelLookup != nil { nextRoute = surroundings.schedule(in: ProxyChoice.headStart, tryNext) }
        look { surroundings.findRoutes(to: endpoint, $0) }
    }

    private func look(_ lookup: RouteLookup) {
        pendingLookups += 1
        lookup { [self] result in
            pendingLookups -= 1
            switch result {
            case .success(let found): routes += found
            case .failure(let error): note(error.message)
            }
            tryNext()
        }
    }

    var isOver: Bool { done == nil }

    private func timedOut() {
        note("no response within the connect timeout")
        let rest = Self.maximumTimeout - TimeAmount(configuration.connectTimeout)
        guard rest > .zero else { return fail() }
        deadline = surroundings.schedule(in: rest, fail)
        done?(self, failure)
    }

    private func tryNext() {
        nextRoute.take()?.cancel()
        guard done != nil else { return }
        guard let route = routes.popFirst() else {
            if let lookup = tunnelLookup.take() { return look(lookup) }
            if connections.isEmpty, pendingLookups == 0 { fail() }
            return
        }
        let session = ClientSession(
            scheme: configuration.isSecure(endpoint) ? "https" : "http", authority: endpoint.authority,
            userAgent: "swift-etcd-client", window: configuration.yieldsLink ? .initial : .measured)
        let connection = Connection(
            over: route, session: session, keepalive: keepalive, surroundings: surroundings, tell: heard)
        // Waiting for the server's SETTINGS would cost a round trip more than etcd's client takes.
        let probe = sendsProbe ? Probe(over: connection) : nil
        connections.append((connection, probe))
        probe?.send()
        if !routes.isEmpty || tunnelLookup != nil {
            nextRoute = surroundings.schedule(in: ProxyChoice.headStart, tryNext)
        }
    }

    private func heard(_ connection: Connection, _ event: Connection.Event) {
        switch event {
        case .ready:
            guard let place = connections.firstIndex(where: { $0.connection === connection }) else { return }
            end(.success(connections.remove(at: place)))
        case .ended(let error):
            connections.removeAll { $0.connection === connection }
            note(error.message)
            tryNext()
        case .draining, .heard, .quiet, .unhealthy: break
        }
    }

    private func note(_ reason: String) { if !reasons.contains(reason) { reasons.append(reason) } }

    private var failure: Outcome { .failure(EtcdMessages.EtcdError(.unavailable, reasons.joined(separator: ", "))) }

    private func fail() { end(failure) }

    private func end(_ outcome: Outcome) {
        let done = done
        cancel()
        done?(self, outcome)
    }

    func cancel() {
        done = nil
        nextRoute.take()?.cancel()
        deadline.take()?.cancel()
        for (connection, _) in connections { connection.close(.canceled) }
    }
}
