import EtcdRPC
import EtcdThreads
import Glibc
import Synchronization

/// `/debug/pprof/`: profiles of this process, for `go tool pprof`.
///
/// Each is taken on a thread of its own, one of each kind at a time. Nothing exists between two requests.
package final class ProfilePages: HTTPStreamHandler, Sendable {
    private enum Kind { case processor, heap }

    private static let root = "/debug/pprof"
    /// Go's default.
    private static let usualSeconds = 30
    /// A request that is forgotten keeps all others out, so it must end.
    private static let maximumSeconds = 3600
    private static let running = Mutex<Set<Kind>>([])

    private static let index = """
        <html><head><title>/debug/pprof/</title></head><body><ul>
        <li><a href="profile">profile</a>: processor time, for 30 seconds or <code>?seconds=N</code></li>
        <li><a href="heap">heap</a>: memory in use</li>
        </ul></body></html>

        """

    private let call: HTTPCall
    private let isWanted = Atomic(true)

    /// The handler of `call`; nil if its path is none of these pages.
    package init?(_ call: HTTPCall) {
        guard call.request.path == Self.root || call.request.path.hasPrefix(Self.root + "/") else { return nil }
        self.call = call
    }

    package func received(_ bytes: [UInt8]) {}
    package func writable() {}
    package func cancelled() { isWanted.store(false, ordering: .relaxed) }

    package func ended() {
        let seconds = call.request.query.split(separator: "&").first { $0.hasPrefix("seconds=") }?.dropFirst(8)
        switch call.request.path.dropFirst(Self.root.count) {
        case "": call.respond(HTTPResponse(status: 301, headers: [("Location", Self.root + "/")]))
        case "/":
            call.respond(
                HTTPResponse(
                    status: 200, headers: [("Content-Type", "text/html; charset=utf-8")], body: Array(Self.index.utf8)))
        case "/profile":
            // Go takes whatever is no positive number for the default.
            let length = seconds.flatMap { Int($0) }.flatMap { $0 > 0 ? $0 : nil } ?? Self.usualSeconds
            guard length <= Self.maximumSeconds else {
                return refuse(400, "a profile takes at most \(Self.maximumSeconds) seconds")
            }
            start(.processor, busy: "Could not enable CPU profiling: cpu profiling already in use") {
                [self] () throws(ProfileFailure) in
                try ProcessorProfile.take(seconds: length) { isWanted.load(ordering: .relaxed) }
            }
        case "/heap":
            guard seconds == nil else {
                return refuse(400, "to see a change, take two profiles and use pprof's -diff_base")
            }
            start(.heap, busy: "another heap profile is being taken") { () throws(ProfileFailure) in
                try HeapProfile.take()
            }
        default: refuse(404, "Unknown profile")
        }
    }

    private func start(_ kind: Kind, busy: String, _ take: @escaping @Sendable () throws(ProfileFailure) -> Profile) {
        guard Self.running.withLock({ $0.insert(kind).inserted }) else { return refuse(500, busy) }
        let isStarted = ServiceThread.detach("etcd-profile") { [self] in
            let response = Self.response(kind, take)
            Self.running.withLock { _ = $0.remove(kind) }
            // The event loop of a member that has stopped takes no more work.
            if isWanted.load(ordering: .relaxed) { call.respond(response) }
        }
        guard !isStarted else { return }
        Self.running.withLock { _ = $0.remove(kind) }
        refuse(500, "cannot create a thread")
    }

    private static func response(_ kind: Kind, _ take: () throws(ProfileFailure) -> Profile) -> HTTPResponse {
        var now = timespec()
        clock_gettime(CLOCK_REALTIME, &now)
        do {
            var profile = try take()
            profile.startUnixNanoseconds = Int64(now.tv_sec) * 1_000_000_000 + Int64(now.tv_nsec)
            let headers = [
                ("Content-Type", "application/octet-stream"), ("X-Content-Type-Options", "nosniff"),
                ("Content-Disposition", "attachment; filename=\"\(kind == .heap ? "heap" : "profile")\""),
            ]
            return HTTPResponse(status: 200, headers: headers, body: Gzip.compress(profile.encoded(), isFast: true))
        } catch {
            return refusal(error.status, error.text)
        }
    }

    private func refuse(_ status: Int, _ text: String) { call.respond(Self.refusal(status, text)) }

    private static func refusal(_ status: Int, _ text: String) -> HTTPResponse {
        var response = HTTPResponse(status: status, text: text + "\n")
        // By the second of these, pprof knows that the text is to be shown.
        response.headers += [("X-Content-Type-Options", "nosniff"), ("X-Go-Pprof", "1")]
        return response
    }
}
