import EtcdBackend
import EtcdMVCC
import EtcdMembership

/// Why a member cannot start, in one line for the person who starts it.
package struct StartError: Error, CustomStringConvertible {
    package var description: String
    /// Whether the database is corrupt, missing or too old for the log, so that another member's would help.
    package var isDatabaseCorrupt: Bool

    /// An error that reads `description`.
    package init(_ description: String, isDatabaseCorrupt: Bool = false) {
        self.description = description
        self.isDatabaseCorrupt = isDatabaseCorrupt
    }

    /// The error for a cluster whose version is above this server's; nil if it is not.
    package init?(unlessServed version: ClusterVersion?) {
        guard let version, version > .server else { return nil }
        self.init(
            "invalid downgrade; server version is lower than determined cluster version (current-server-version: "
                + "\(ClusterVersion.server), determined-cluster-version: \(version.series)); run "
                + "`etcdctl downgrade enable \(ClusterVersion.server.series)` against the cluster first")
    }
}

/// Turns any error into one line that begins with what was tried.
package func explaining<Value>(_ what: String, _ body: () throws -> Value) throws(StartError) -> Value {
    do {
        return try body()
    } catch {
        let isDamage = (error as? BackendError)?.isDamage ?? (error as? StoreError)?.isDamage ?? false
        let reason = isDamage ? "\(error); \(Cluster.replacementAdvice)" : "\(error)"
        throw StartError(
            what.isEmpty ? reason : "\(what): \(reason)",
            isDatabaseCorrupt: isDamage || (error as? StartError)?.isDatabaseCorrupt == true)
    }
}
