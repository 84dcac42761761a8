import EtcdClient
import EtcdGoText
import EtcdJSONGateway
import EtcdMessages
import EtcdMetrics
import EtcdPlainHTTP
import EtcdProfiling
import EtcdRPC
import NIOCore

/// The proxy's HTTP routes: the JSON API, and health and metrics, both its own and a member's.
final class ProxyPages: @unchecked Sendable {
    private let settings: ProxySettings
    private let upstream: Upstream
    private let metrics: ProxyMetrics
    private let gateway: JSONGateway
    // However many clients request a page, only one request at a time goes upstream.
    private lazy var health = CoalescedRequest<String?> { [unowned self] in askHealth($0) }
    private lazy var watchHealth = CoalescedRequest<String?> { [upstream] in
        WatchCheck($0).begin(over: upstream.forwarder, within: ClusterMonitor.timeout)
    }
    private lazy var memberMetrics = CoalescedRequest<HTTPResponse> { [unowned self] in askMember("/metrics", $0) }
    private lazy var memberVersion = CoalescedRequest<HTTPResponse> { [unowned self] in askMember("/version", $0) }

    init(_ settings: ProxySettings, _ upstream: Upstream, _ metrics: ProxyMetrics) {
        self.settings = settings
        self.upstream = upstream
        self.metrics = metrics
        // Base64 adds a third, and JSON adds field names.
        gateway = JSONGateway(limit: 2 * settings.limits.sent)
    }

    /// The handlers for the client address.
    var handlers: HTTPHandlers {
        HTTPHandlers(
            answer: { [self] call in
                if JSONGateway.owns(call.request.path) { gateway.refuse(call) } else { answer(call) }
            },
            stream: { [self] call in
                if settings.servesProfiles, let pages = ProfilePages(call) { return pages }
                return gateway.stream(call)
            }, webSocket: { JSONGateway.webSocketRequest($0) })
    }

    /// The handlers for the metrics address.
    var monitoring: HTTPHandlers { HTTPHandlers { [self] in answer($0) } }

    private func answer(_ call: HTTPCall) {
        switch call.request.path {
        case "/metrics": memberMetrics.ask { call.respond($0) }
        case "/version": memberVersion.ask { call.respond($0) }
        case "/proxy/metrics":
            let response = HTTPResponse(
                status: 200, headers: [("Content-Type", Registry.contentType)],
                body: Array(metrics.registry.text().utf8))
            call.respond(response.compressed(for: call.request))
        case "/health": checkHealth(call) { [self] in report(call, $0) }
        case "/proxy/health":
            checkHealth(call) { [self] reason in
                guard reason == nil else { return report(call, reason) }
                watchHealth.ask { [self] in report(call, $0) }
            }
        default:
            var response = HTTPResponse(status: 404, text: "404 page not found\n")
            response.headers.append(("X-Content-Type-Options", "nosniff"))
            call.respond(response)
        }
    }

    /// Fetches the page from any member.
    private func askMember(_ path: String, _ answer: @escaping (HTTPResponse) -> Void) {
        let client = settings.client
        upstream.eventLoop.makeFutureWithTask { () -> HTTPResponse in
            for endpoint in client.endpoints.shuffled() {
                guard let reply = try? await PlainRequest(endpoint: endpoint, path: path).send(tls: client.tls)
                else { continue }
                let type = reply.headers.first(name: "content-type") ?? "text/plain"
                return HTTPResponse(status: reply.status, headers: [("Content-Type", type)], body: reply.body)
            }
            return HTTPResponse(status: 500, text: "Internal server error\n")
        }.assumeIsolated().whenSuccess(answer)
    }

    // MARK: Health

    private func report(_ call: HTTPCall, _ reason: String?) {
        let text = "{\"health\":\"\(reason == nil)\",\"reason\":\(JSONString.quoted(reason ?? ""))}"
        call.respond(HTTPResponse(status: reason == nil ? 200 : 503, text: reason == nil ? text : text + "\n"))
    }

    /// Checks that the cluster serves a read; passes the reason if it does not.
    private func checkHealth(_ call: HTTPCall, _ answer: @escaping (String?) -> Void) {
        guard call.request.method == "GET" else {
            return call.respond(
                HTTPResponse(status: 405, headers: [("Allow", "GET")], body: Array("Method Not Allowed\n".utf8)))
        }
        health.ask(answer)
    }

    private func askHealth(_ answer: @escaping (String?) -> Void) {
        upstream.forwarder.call(
            .range, ClusterMonitor.read, fields: [], isRepeatable: true, deadline: .now() + ClusterMonitor.timeout
        ) { [upstream] result in
            // A permission error proves that the cluster responds.
            guard case .failure(let error) = result, !Status(error).refusesAccess else { return answer(nil) }
            upstream.monitor.suspect()
            answer("GET ERROR:\(error)")
        }
        upstream.forwarder.flush()
    }

    /// Whether the cluster accepts a watch.
    private final class WatchCheck: ForwardedWatchReceiver {
        private var answer: ((String?) -> Void)?
        private var watches: ForwardedWatches?
        private var eventLoop: (any EventLoop)?

        init(_ answer: @escaping (String?) -> Void) { self.answer = answer }

        func begin(over forwarder: Forwarder, within limit: TimeAmount) {
            let watches = ForwardedWatches(
                fields: [], over: forwarder, progressed: { _, _ in },
                failed: { [weak self] in if $0.refusesCaller { self?.end(nil) } })
            self.watches = watches
            eventLoop = forwarder.eventLoop
            _ = watches.add(key: [UInt8(ascii: "a")], rangeEnd: [], from: 0, previous: false, to: self)
            // Keeps the check alive, too.
            forwarder.eventLoop.assumeIsolated().scheduleTask(in: limit) { self.end("WATCH TIMEOUT") }
        }

        func received(_ batch: Etcd.WatchBatch) { end(nil) }
        // A permission error proves that the cluster responds.
        func ended(_ error: any Error) { end(nil) }

        private func end(_ reason: String?) {
            guard let answer else { return }
            self.answer = nil
            answer(reason)
            guard let watches else { return }
            self.watches = nil
            // Close later: this is their callback.
            eventLoop?.assumeIsolated().execute { watches.close() }
        }
    }
}
