import Logging
import Synchronization

/// Decides which health check results are logged: those that differ from the previous result of the same probe.
struct HealthChanges {
    /// The probes whose last result was a failure. Clients cannot invent new probes: see ``question(_:)``.
    private var failures: [String: String] = [:]

    /// Whether `failure`, which is nil for success, differs from the previous result.
    mutating func isNews(_ failure: String?, of question: String) -> Bool {
        defer { failures[question] = failure }
        return failures[question] != failure
    }

    /// `/health` with the parts of `query` that can affect the result. Different probes may get different results at
    /// the same time, which is not a change.
    static func question(_ query: HTTPQuery) -> String {
        var parts = query.all("exclude").intersection(["CORRUPT", "NOSPACE"]).sorted().map { "exclude=\($0)" }
        if query.first("serializable") == "true" { parts.append("serializable=true") }
        return parts.isEmpty ? "/health" : "/health?" + parts.joined(separator: "&")
    }
}

/// Logs when a health check begins to fail, fails for another reason, or passes again.
final class HealthLog: Sendable {
    private let logger: Logger
    private let changes = Mutex(HealthChanges())

    init(_ logger: Logger) {
        self.logger = logger
    }

    /// `/health` was answered, with `failure` unless it is nil.
    func noteHealth(_ failure: String?, query: HTTPQuery) { note(failure, of: HealthChanges.question(query)) }

    /// The check at `path` has passed or failed.
    func note(_ failure: String?, of path: String) {
        guard changes.withLock({ $0.isNews(failure, of: path) }) else { return }
        guard let failure else { return logger.info("health check passes again", metadata: ["path": .string(path)]) }
        let (message, advice) = Self.words(failure, isHealth: path.hasPrefix("/health"))
        logger.warning(
            message, metadata: ["path": .string(path), "error": .string(failure), "advice": .string(advice)])
    }

    /// The messages about `/health` are etcd's.
    private static func words(_ failure: String, isHealth: Bool) -> (Logger.Message, advice: String) {
        let (message, advice): (Logger.Message, String) =
            if failure.contains("NOSPACE") {
                ("serving /health false due to an alarm", Advice.noSpace)
            } else if failure.contains("CORRUPT") {
                ("serving /health false due to an alarm", Advice.corrupt)
            } else if failure.contains("NO LEADER") {
                ("serving /health false; no leader", Advice.noLeader)
            } else if failure.contains("learner") {
                ("serving /health false", Advice.learner)
            } else if failure.contains("etcdserver: ") {
                ("serving /health false; Range fails", Advice.readFails)
            } else {
                ("serving /health false", "see the lines before this one")
            }
        return (isHealth ? message : "health check fails", advice)
    }
}
