import NIOHTTP1

/// Decides what a request may have, from its head alone.
///
/// The page's files hold nothing of the cluster, and a browser cannot send a header when it follows a link, so they need
/// no token. Everything else does.
struct Admission: Sendable {
    enum Verdict: Equatable {
        case file(String)
        case call(String)
        case refusal(HTTPResponseStatus, ConsoleFailure)
    }

    let port: Int
    let token: String

    func verdict(on head: HTTPRequestHead) -> Verdict {
        // Another site can make its own name resolve to this machine, but then the browser sends that name.
        let hosts = ["127.0.0.1", "localhost"].map { port == 80 ? $0 : "\($0):\(port)" }
        guard head.headers["host"].count == 1, let host = head.headers.first(name: "host"), hosts.contains(host) else {
            return .refusal(.forbidden, ConsoleFailure(.request, "the console is only at http://\(hosts[0])"))
        }
        guard head.headers["origin"].allSatisfy({ $0 == "http://\(host)" }) else {
            return .refusal(.forbidden, ConsoleFailure(.request, "other sites may not use the console"))
        }
        let path = head.uri.prefix { $0 != "?" }
        guard path.hasPrefix("/api/") else {
            return head.method == .GET ? .file(path == "/" ? "index.html" : String(path.dropFirst())) : .wrongMethod
        }
        guard Self.isSame(head.headers.first(name: "authorization") ?? "", "Bearer \(token)") else {
            return .refusal(
                .unauthorized,
                ConsoleFailure(
                    .token, "this browser does not have the console's token",
                    hint: "Open the link that etcdctl console printed."))
        }
        return head.method == .POST ? .call(String(path.dropFirst("/api/".count))) : .wrongMethod
    }

    /// Takes the same time wherever the texts differ.
    private static func isSame(_ one: String, _ other: String) -> Bool {
        one.utf8.count == other.utf8.count && zip(one.utf8, other.utf8).reduce(0) { $0 | ($1.0 ^ $1.1) } == 0
    }
}

extension Admission.Verdict {
    fileprivate static let wrongMethod = refusal(
        .methodNotAllowed, ConsoleFailure(.request, "files are fetched with GET, and calls are made with POST"))
}
