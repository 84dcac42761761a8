import EtcdAPI
import EtcdAuth
import EtcdConfiguration
import EtcdDataDirectory
import EtcdGoText
import EtcdJSONGateway
import EtcdJSONMapping
import EtcdLogOutput
import EtcdMemberCore
import EtcdMembership
import EtcdMetrics
import EtcdProfiling
import EtcdRPC
import EtcdRepair
import Logging
import NIOCore

/// The plain HTTP endpoints of a member, such as its version, health, metrics and variables.
///
/// This folder contains all of them except the JSON API (`EtcdJSONGateway`) and version 2 (the folder `StoreV2`). Begin
/// with ``handlers(isSecure:)``: ``HTTPAccess`` decides whether a request is served, and the path decides by which
/// endpoint.
final class HTTPService: Sendable {
    private let batchers: RequestBatchers
    private let member: MemberThread
    private let metrics: MemberMetrics
    private let health: HealthChecks
    private let gateway: JSONGateway?
    private let settings: HTTPSettings
    private let auth: AuthPublisher
    /// Nil when version 2 is not served.
    let v2: StoreV2Service?
    private let audit: AuditTrail?
    /// Whether the process is the member's own. Another program's command line and log are not for the member's clients.
    private let ownsProcess: Bool
    private let paths: MemberPaths

    init(
        batchers: RequestBatchers, member: MemberThread, status: MemberStatus, metrics: MemberMetrics,
        settings: HTTPSettings, auth: AuthPublisher, v2: StoreV2Service?, audit: AuditTrail?, bodyLimit: Int,
        requestTimeout: TimeAmount, ownsProcess: Bool, paths: MemberPaths, logger: Logger
    ) {
        self.ownsProcess = ownsProcess
        self.paths = paths
        self.batchers = batchers
        self.member = member
        self.metrics = metrics
        self.settings = settings
        self.auth = auth
        self.v2 = v2
        self.audit = audit
        health = HealthChecks(
            batchers: batchers, status: status, metrics: metrics.server, timeout: requestTimeout, logger: logger)
        gateway =
            settings.servesGateway
            ? JSONGateway(errors: settings.hasNewGatewayErrors ? .second : .first, limit: bodyLimit) : nil
    }

    /// The handlers of a listener for clients, with or without TLS.
    func handlers(isSecure: Bool) -> HTTPHandlers {
        let access = HTTPAccess(settings, isSecure: isSecure, auth: auth)
        return HTTPHandlers(
            answer: { [self] call in
                access.mark(call)
                if let refusal = access.refusal(of: call.request) {
                    if refusal.status >= 400 { audit?.follow(call) }
                    return call.respond(refusal)
                }
                answer(call)
            },
            stream: { [gateway, v2, audit, settings] call in
                // A refused request is not streamed but waits for its body, so that the connection can be used again.
                guard access.refusal(of: call.request) == nil else { return nil }
                access.mark(call)
                if settings.servesProfiles, let pages = ProfilePages(call) { return pages }
                if let stream = gateway?.stream(call) { return stream }
                guard let stream = v2?.stream(call) else { return nil }
                audit?.follow(call, isWatch: stream is StoreV2Watch)
                return stream
            },
            webSocket: { [gateway] request in
                guard gateway != nil, access.refusal(of: request) == nil else { return nil }
                return JSONGateway.webSocketRequest(request)
            })
    }

    /// The handlers of a listener for metrics and health alone.
    var monitoring: HTTPHandlers {
        HTTPHandlers { [self] call in
            if call.request.path == "/metrics" { return metrics(call) }
            if !health.answer(call) { call.respond(.notFound) }
        }
    }

    private func answer(_ call: HTTPCall) {
        let path = call.request.path
        if let v2, v2.takes(path) {
            audit?.follow(call)
            return v2.answer(call)
        }
        if let cleaned = Self.redirection(of: path, servesGateway: gateway != nil) {
            return Self.redirect(call, cleaned)
        }
        if let gateway, JSONGateway.owns(path) { return gateway.refuse(call) }
        if health.answer(call) { return }
        switch path {
        case "/version": version(call)
        case "/metrics": metrics(call)
        case Standing.path: standing(call)
        case "/debug/vars" where ownsProcess: variables(call)
        case "/config/local/log" where ownsProcess: setLogLevel(call)
        default: call.respond(.notFound)
        }
    }

    private func variables(_ call: HTTPCall) {
        guard call.request.method == "GET" else { return call.respond(.methodNotAllowed("GET")) }
        member.ask(
            .raftStatus { status in
                call.respond(
                    HTTPResponse(
                        status: 200, headers: [("Content-Type", "application/json; charset=utf-8")],
                        body: Array(DebugVariables.text(status).utf8)))
            })
    }

    private func standing(_ call: HTTPCall) {
        Standing(member.overview, paths).answer(call, database: paths.database)
    }

    private func version(_ call: HTTPCall) {
        guard call.request.method == "GET" else { return call.respond(.methodNotAllowed("GET")) }
        call.respond(
            HTTPResponse(status: 200, headers: [("Content-Type", "application/json")], body: member.overview.versions))
    }

    private func metrics(_ call: HTTPCall) {
        let response = HTTPResponse(
            status: 200, headers: [("Content-Type", Registry.contentType)], body: Array(metrics.scrape().utf8))
        call.respond(response.compressed(for: call.request))
    }

    /// Sets the log level as in etcd 3.4; later versions have no such path. If auth is enabled, only root may do this,
    /// because a silent log would hide what others do.
    private func setLogLevel(_ call: HTTPCall) {
        audit?.follow(call)
        guard call.request.method == "PUT" else { return call.respond(.methodNotAllowed("PUT")) }
        batchers.whenTokenIsKnown(call) { [batchers] _ in
            do throws(EtcdError) {
                try batchers.authority.permit(call) { state, caller throws(EtcdError) in try state.requireRoot(caller) }
                call.respond(Self.setLogLevel(call.request))
            } catch {
                call.respond(Self.refusal(error.message, status: error.code == .permissionDenied ? 403 : 401))
            }
        }
    }

    private static func setLogLevel(_ request: HTTPRequest) -> HTTPResponse {
        guard let level = JSONObject.text(of: "level", in: request.body) else { return refusal("Invalid json body") }
        guard LogLevel.set(named: level) else { return refusal("Invalid log level \(level)") }
        return HTTPResponse(status: 204)
    }

    private static func refusal(_ text: String, status: Int = 400) -> HTTPResponse {
        let body = "{\"message\":\(JSONString.quoted(text))}"
        return HTTPResponse(status: status, headers: [("Content-Type", "application/json")], body: Array(body.utf8))
    }

    // MARK: Redirects

    /// The path without empty, `.` and `..` parts, to which Go's servers redirect; nil if there are none.
    static func redirection(of path: String, servesGateway: Bool) -> String? {
        if servesGateway, path == "/v3" { return "/v3/" }
        guard path.hasPrefix("/") else { return nil }
        let isDirty =
            path.contains("//") || path.contains("/./") || path.contains("/../") || path.hasSuffix("/.")
            || path.hasSuffix("/..")
        guard isDirty else { return nil }
        var parts: [Substring] = []
        for part in path.split(separator: "/") where part != "." {
            if part == ".." { _ = parts.popLast() } else { parts.append(part) }
        }
        let cleaned = "/" + parts.joined(separator: "/")
        return path.hasSuffix("/") && cleaned != "/" ? cleaned + "/" : cleaned
    }

    static func redirect(_ call: HTTPCall, _ path: String) {
        let query = call.request.query
        let escaped = HTTPRequest.escaped(path)
        let target = query.isEmpty ? escaped : "\(escaped)?\(query)"
        let body = "<a href=\"\(Self.escaped(target))\">Moved Permanently</a>.\n\n"
        let hasBody = call.request.method == "GET" || call.request.method == "HEAD"
        let type = hasBody ? [(name: "Content-Type", value: "text/html; charset=utf-8")] : []
        call.respond(
            HTTPResponse(
                status: 301, headers: type + [("Location", target)], body: hasBody ? Array(body.utf8) : []))
    }

    /// `text`, escaped for HTML.
    static func escaped(_ text: String) -> String {
        var result = ""
        for character in text {
            switch character {
            case "&": result += "&amp;"
            case "<": result += "&lt;"
            case ">": result += "&gt;"
            case "\"": result += "&#34;"
            case "'": result += "&#39;"
            default: result.append(character)
            }
        }
        return result
    }
}

extension HTTPResponse {
    /// The response for an unknown path.
    static var notFound: HTTPResponse { .plain(status: 404, "404 page not found\n") }
}
