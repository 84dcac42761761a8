import EtcdMembership
import EtcdSockets
import Logging

/// Resolves host names with the system's resolver.
enum HostResolver {
    /// Like etcd, this tries every second for half a minute: the names of a new cluster may appear late.
    private static let attempts = 30
    private static let pause = Duration.seconds(1)

    /// An address for each of `names`; those that have none in time are missing.
    static func addresses(of names: Set<String>, logger: Logger) async -> [String: String] {
        var found: [String: String] = [:]
        for attempt in 0..<attempts {
            for name in names where found[name] == nil {
                let (address, problem) = await Task.detached { firstAddress(of: name) }.value
                found[name] = address
                guard let problem else { continue }
                logger.warning(
                    "failed to resolve URL Host",
                    metadata: ["host": .string(name), "retry-interval": "1s", "error": .string(problem)])
            }
            if found.count == names.count || attempt == attempts - 1 { break }
            try? await Task.sleep(for: pause)
        }
        return found
    }

    /// An address of `name`, or nil when it has none now.
    static func address(of name: String) async -> String? {
        await Task.detached { firstAddress(of: name).address }.value
    }
}
