import EtcdInvariants
import EtcdJSONMapping
import EtcdRPC
import NIOCore

/// etcd's API in JSON over HTTP. A request makes the same call as over gRPC, within the process, through the same table
/// of methods and their guards.
///
/// `Routes` has the paths, `GatewayCall` handles one request, and the module `JSONMapping` translates its messages.
package struct JSONGateway: Sendable {
    private let errors: ErrorShape
    private let limit: Int
    private let calls: [String: GatewayMethod]

    /// A gateway.
    /// - Parameters:
    ///   - errors: how errors look.
    ///   - limit: the longest JSON value of a request, in bytes.
    package init(errors: ErrorShape = .first, limit: Int) {
        self.errors = errors
        self.limit = limit
        calls = Routes.table.reduce(into: [:]) { calls, route in
            guard let mapping = Schema.etcd.method(route.value) else {
                invariantFailure("JSONGateway: the schema has no method \(route.value)")
            }
            calls[route.key] = GatewayMethod(
                path: route.value, mapping: mapping, repliesStream: Routes.streams.contains(route.value),
                takesStream: Routes.requestStreams.contains(route.value))
        }
    }

    /// Whether `path` belongs to the gateway, even if there is no method at it.
    package static func owns(_ path: String) -> Bool {
        path.hasPrefix(Routes.prefix) || path.hasPrefix(Routes.oldPrefix)
    }

    private func method(_ request: HTTPRequest) -> GatewayMethod? {
        let path = request.path
        guard path.hasPrefix(Routes.oldPrefix) else { return calls[path] }
        return calls[Routes.prefix + path.dropFirst(Routes.oldPrefix.count)]
    }

    /// Takes a request for one of the methods. Returns nil for any other request, which ``refuse(_:)`` then answers.
    package func stream(_ call: HTTPCall) -> (any HTTPStreamHandler)? {
        guard call.request.method == "POST", !isRefusedWebSocket(call.request), let method = method(call.request) else {
            return nil
        }
        return GatewayCall(call, method, errors: errors, limit: limit)
    }

    /// Answers a request that is for none of the methods.
    package func refuse(_ call: HTTPCall) {
        if isRefusedWebSocket(call.request) {
            let isGet = call.request.method == "GET"
            var response = HTTPResponse(
                status: isGet ? 400 : 405, text: isGet ? "Bad Request\n" : "Method Not Allowed\n")
            response.headers += [("Sec-WebSocket-Version", "13"), ("X-Content-Type-Options", "nosniff")]
            return call.respond(response)
        }
        let isKnown = method(call.request) != nil
        var response = HTTPResponse(
            status: isKnown ? 405 : 404, text: isKnown ? "Method Not Allowed\n" : "Not Found\n")
        response.headers.append(("X-Content-Type-Options", "nosniff"))
        call.respond(response)
    }

    /// Whether the request asked for a WebSocket and did not get one, because it breaks the rules for that.
    private func isRefusedWebSocket(_ request: HTTPRequest) -> Bool {
        !request.isWebSocket && request.asksForWebSocket
    }

    /// The request whose body is a WebSocket's messages. Its method is POST, whatever it was before. The token can come
    /// as the name of a subprotocol or in a cookie, because web pages cannot set header fields here.
    package static func webSocketRequest(_ request: HTTPRequest) -> HTTPRequest? {
        guard owns(request.path) else { return nil }
        var result = request
        result.method = "POST"
        result.headers = request.headers.filter { $0.name == "origin" || $0.name == "referer" || $0.name == "host" }
        var token = request.header("sec-websocket-protocol").map { name in
            // The field has two names: `Bearer, TOKEN`.
            name.hasPrefix("Bearer") ? name.replacingFirst(",", with: "") : name
        }
        for cookie in (request.header("cookie") ?? "").split(separator: ";") {
            let pair = cookie.drop { $0 == " " }.split(separator: "=", maxSplits: 1)
            if pair.count == 2, pair[0] == "token" { token = "Bearer \(pair[1])" }
        }
        if let token { result.headers.append(("authorization", token)) }
        return result
    }
}

/// The method at a path.
struct GatewayMethod: Sendable {
    var path: String
    var mapping: MethodMapping
    var repliesStream: Bool
    var takesStream: Bool
}

extension String {
    fileprivate func replacingFirst(_ character: Character, with text: String) -> String {
        guard let index = firstIndex(of: character) else { return self }
        return "\(self[..<index])\(text)\(self[self.index(after: index)...])"
    }
}
