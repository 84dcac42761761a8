import EtcdClient
import EtcdCommandLine
import EtcdGoText
import EtcdPlainHTTP
import NIOHTTP1

/// A client for the v2 API's keys and members, over HTTP.
struct Version2Client: Sendable {
    /// A response about a key.
    struct Response: Codable {
        /// A key or a directory.
        struct Node: Codable {
            var key: String?
            var dir: Bool?
            var value: String?
            var nodes: [Node]?
            var createdIndex: UInt64?
            var modifiedIndex: UInt64?
            var expiration: String?
            var ttl: Int64?
        }

        var action: String
        var node: Node?
        var prevNode: Node?
    }

    /// An error response.
    struct Refusal: Codable {
        var errorCode: Int
        var message: String
        var cause: String
        var index: UInt64

        var description: String { "\(errorCode): \(message) (\(cause)) [\(index)]" }
    }

    /// The member list.
    struct Members: Codable {
        struct Member: Codable {
            var id: String
            var name: String
            var peerURLs: [String]?
            var clientURLs: [String]?
        }

        var members: [Member]
    }

    let endpoints: [Etcd.Endpoint]
    let tls: Etcd.TLS?
    let credentials: Etcd.Credentials?
    let timeout: Duration

    /// An HTTP request.
    struct Request {
        var path: String
        var method = HTTPMethod.GET
        var query: [(String, String)] = []
        var form: [(String, String)] = []
        var json = ""
        var isEndless = false
    }

    /// Sends a request to the first endpoint that responds.
    func send(_ request: Request) async throws(Version2Failure) -> PlainRequest.Reply {
        let late = Version2Failure(.serverError, EtcdError.deadlineExceeded.message)
        guard request.isEndless || timeout > .zero else { throw late }
        var reasons: [String] = []
        for endpoint in endpoints {
            let query = Self.encoded(request.query)
            var plain = PlainRequest(endpoint: endpoint, path: request.path + (query.isEmpty ? "" : "?\(query)"))
            plain.method = request.method
            plain.timeout = request.isEndless ? nil : timeout
            if !request.form.isEmpty {
                plain.body = Array(Self.encoded(request.form).utf8)
                plain.headers.append(("content-type", "application/x-www-form-urlencoded"))
            } else if !request.json.isEmpty {
                plain.body = Array(request.json.utf8)
                plain.headers.append(("content-type", "application/json"))
            }
            if let credentials {
                let text = Array("\(credentials.user):\(credentials.password)".utf8)
                plain.headers.append(("authorization", "Basic \(Base64.encode(text))"))
            }
            do {
                return try await plain.send(tls: tls)
            } catch EtcdError.deadlineExceeded where request.method != .GET {
                // The write may still be applied, so it is not retried on another member.
                throw late
            } catch let error where request.method != .GET && !(error is PlainRequest.NotSent) {
                throw Version2Failure(.serverError, "\(error); the request may have been carried out")
            } catch {
                reasons.append("error #\(reasons.count): \(error)")
            }
        }
        throw Version2Failure(
            .badConnection,
            "client: etcd cluster is unavailable or misconfigured; \(reasons.joined(separator: "\n; "))\n")
    }

    /// Reads or changes a key.
    func keys(_ request: Request) async throws(Version2Failure) -> (response: Response, index: String) {
        var request = request
        let key = request.path.hasPrefix("/") ? request.path : "/\(request.path)"
        request.path = "/v2/keys" + Self.encodedPath(key)
        let reply = try await send(request)
        guard reply.status < 300 else { throw refusal(reply) }
        guard let response = try? Etcd.Bytes(reply.body).decoded(as: Response.self) else {
            throw Version2Failure(
                .serverError,
                "client: response is invalid json. The endpoint is probably not valid etcd cluster endpoint.")
        }
        return (response, reply.headers.first(name: "X-Etcd-Index") ?? "0")
    }

    func members() async throws(Version2Failure) -> [Members.Member] {
        let reply = try await send(Request(path: "/v2/members"))
        guard reply.status == 200, let list = try? Etcd.Bytes(reply.body).decoded(as: Members.self) else {
            throw refusal(reply)
        }
        return list.members
    }

    /// The error in a response, or else its HTTP status.
    func refusal(_ reply: PlainRequest.Reply) -> Version2Failure {
        if let refusal = try? Etcd.Bytes(reply.body).decoded(as: Refusal.self) {
            return Version2Failure(.serverError, refusal.description)
        }
        struct Message: Codable { var message: String }
        let text = (try? Etcd.Bytes(reply.body).decoded(as: Message.self))?.message
        return Version2Failure(.serverError, text ?? "unrecognized HTTP status code \(reply.status)")
    }

    // MARK: Encoding

    private static func encoded(_ parts: [(String, String)]) -> String {
        parts.map { "\($0)=\(encoded($1, also: ""))" }.joined(separator: "&")
    }

    private static func encodedPath(_ path: String) -> String { encoded(path, also: "/") }

    private static func encoded(_ text: String, also allowed: String) -> String {
        URLText.escaped(RawText.bytes(text), keeping: allowed)
    }
}

/// The failure of a v2 command.
struct Version2Failure: Error {
    /// The exit codes, which differ from those of the v3 commands.
    enum Code: Int32 {
        case badArguments = 1
        case badConnection = 2
        case serverError = 4
        case notHealthy = 5
    }

    let code: Code
    let description: String

    init(_ code: Code, _ description: String) {
        self.code = code
        self.description = description
    }
}
