import EtcdDataDirectory
import EtcdDiscovery
import EtcdGoText
import EtcdHTTPClient
import EtcdMemberCore
import EtcdMembership
import EtcdStoreV2
import EtcdTLS
import Logging
import NIOCore
import NIOHTTP1

/// Carries out the steps of a v2 discovery over HTTP, one connection for each.
struct DiscoveryClientV2 {
    private let url: DiscoveryURL
    private let proxy: DiscoveryURL?
    private let logger: Logger
    private let text: String
    private let tls = ClientTLS()

    /// The timeout of requests that do not wait for other members, as in etcd's client.
    private static let requestTimeout = TimeAmount.seconds(5)
    /// The connect timeout.
    static let connectTimeout = TimeAmount.seconds(30)
    /// The longest response that is accepted: a list of members is far shorter.
    static let responseLimit = 1 << 20
    /// The most redirects that a request follows.
    private static let redirects = 10

    init(url: String, proxy: String, logger: Logger) throws(StartError) {
        text = url
        do throws(DiscoveryError) {
            self.url = try DiscoveryURL(parsing: url)
            if proxy.isEmpty {
                self.proxy = nil
            } else {
                let address = proxy.hasPrefix("http") ? proxy : "http://\(proxy)"
                // A proxy's URL needs no path, and has no token.
                self.proxy = try DiscoveryURL(parsing: address + "/-")
                logger.info("running proxy with discovery", metadata: ["proxy-url": .string(address)])
            }
        } catch {
            throw StartError("\(error)")
        }
        self.logger = logger
    }

    /// Whether a full cluster is reported as ``ProxyV2/Surplus``.
    var fallsBackToProxy = false

    /// Registers this member and waits for the others.
    func join(id: UInt64, ownURLs: String) async throws -> InitialCluster {
        try await complete(DiscoveryV2(directory: url.path, id: id, ownURLs: ownURLs))
    }

    /// Waits for all members, without being one.
    func observe() async throws -> InitialCluster { try await complete(DiscoveryV2(observing: url.path)) }

    private func complete(_ discovery: DiscoveryV2) async throws -> InitialCluster {
        logger.info("discovering the cluster's members", metadata: ["discovery-url": .string(text)])
        var discovery = discovery
        var step = discovery.first
        while true {
            let answer: DiscoveryV2.Answer
            switch step {
            case .get(let path):
                let request = DiscoveryRequest(
                    .GET, path, "quorum=false&recursive=false&sorted=false", timeout: Self.requestTimeout)
                answer = await ask(request)
            case .create(let path, let value):
                var request = DiscoveryRequest(.PUT, path, "prevExist=false", timeout: Self.requestTimeout)
                request.form = "value=" + URLText.escaped(value.utf8)
                answer = await ask(request)
            case .watch(let path, let recursive, let since):
                MemberDiscovery.note(found: discovery.found, wanted: discovery.wanted, logger)
                answer = await ask(
                    DiscoveryRequest(.GET, path, "recursive=\(recursive)&wait=true&waitIndex=\(since)", timeout: nil))
            case .pause(let seconds, let reason):
                MemberDiscovery.notePause(seconds, reason, logger)
                try await Task.sleep(for: .seconds(seconds))
                answer = .nothing
            case .done(let cluster):
                logger.info(
                    "found all needed peers from discovery server",
                    metadata: ["discovery-url": .string(text), "initial-cluster": .string(cluster.text)])
                return cluster
            case .failed(.fullCluster) where fallsBackToProxy:
                throw ProxyV2.Surplus(description: "\(DiscoveryError.fullCluster) (\(text))")
            case .failed(let error): throw StartError("\(error) (\(text))")
            }
            step = discovery.next(answer)
        }
    }

    private func ask(_ request: DiscoveryRequest) async -> DiscoveryV2.Answer {
        var request = request
        var target = url
        for _ in 0..<Self.redirects {
            let response: HTTPConnection.Response
            do {
                response = try await request.send(to: target, proxy: proxy, tls: tls)
            } catch {
                return .unreachable(ConnectionFailure.text(error))
            }
            if response.status >= 500 { return .unreachable("the service responds with status \(response.status)") }
            if response.status / 100 == 3, let location = response.headers.first(name: "location") {
                guard let next = DiscoveryRequest.target(location, from: target) else { return .nonsense }
                (target, request.path, request.query) = next
                continue
            }
            // A proxy may end a request that has waited too long.
            if response.body.isEmpty && request.timeout == nil { return .nothing }
            guard let reply = KeysReply(decoding: response.body) else { return .nonsense }
            return .reply(reply, index: response.headers.first(name: "x-etcd-index").flatMap(UInt64.init) ?? 0)
        }
        return .unreachable("too many redirects")
    }
}

/// A request to the discovery service.
struct DiscoveryRequest: Sendable {
    var method: HTTPMethod
    var path: String
    var query: String
    /// The form in its body.
    var form: String?
    /// Nil for a request without a timeout.
    var timeout: TimeAmount?

    init(_ method: HTTPMethod, _ path: String, _ query: String, timeout: TimeAmount?) {
        self.method = method
        self.path = path
        self.query = query
        self.timeout = timeout
    }

    /// The target of a redirect.
    static func target(_ location: String, from url: DiscoveryURL) -> (DiscoveryURL, path: String, query: String)? {
        let parts = location.split(separator: "?", maxSplits: 1).map(String.init)
        guard let place = parts.first else { return nil }
        let query = parts.count > 1 ? parts[1] : ""
        if place.hasPrefix("/") { return (url, place, query) }
        guard let target = try? DiscoveryURL(parsing: place) else { return nil }
        return (target, target.path, query)
    }

    /// Sends the request to `url`, through `proxy` if there is one.
    func send(to url: DiscoveryURL, proxy: DiscoveryURL?, tls: ClientTLS) async throws -> HTTPConnection.Response {
        func handlers(_ url: DiscoveryURL) throws -> HTTPRoute.TLSHandlers? {
            url.isSecure
                ? try tls.dialling(url.host, settings: TLSSettings(), texts: [:], protocols: ["http/1.1"]) : nil
        }
        let route = try HTTPRoute(
            to: .host(url.host, port: url.port), tls: handlers(url),
            through: proxy.map { try (.init($0.isSecure ? .https : .http, host: $0.host, port: $0.port), handlers($0)) }
        )
        let connection = try await route.connect(timeout: DiscoveryClientV2.connectTimeout).get()
        let late = HTTPConnection.Broken(description: "the request to the service timed out")
        let timer = timeout.map { HTTPRoute.loop.scheduleTask(in: $0) { connection.close(late) } }
        defer { timer?.cancel() }
        var head = HTTPRequestHead(
            version: .http1_1, method: method, uri: path + (query.isEmpty ? "" : "?\(query)"),
            headers: ["Host": url.authority])
        let body = Array((form ?? "").utf8)
        if form != nil {
            head.headers.add(name: "Content-Type", value: "application/x-www-form-urlencoded")
            head.headers.add(name: "Content-Length", value: "\(body.count)")
        }
        return try await connection.response(to: head, body: body, limit: DiscoveryClientV2.responseLimit)
    }
}
