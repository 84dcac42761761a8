import EtcdMembership
import EtcdResolver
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
            let missing = names.subtracting(found.keys)
            await withTaskGroup(of: (String, String?).self) { group in
                for name in missing { group.addTask { (name, await address(of: name, logger: logger)) } }
                for await (name, address) in group { found[name] = address }
            }
            if found.count == names.count || attempt == attempts - 1 { break }
            try? await Task.sleep(for: pause)
        }
        return found
    }

    /// An address of `name`, or nil when it has none now.
    static func address(of name: String, logger: Logger? = nil) async -> String? {
        do {
            return try await NameService.result { try NameService.addresses(of: name) }.first?.description
        } catch {
            logger?.warning(
                "failed to resolve URL Host",
                metadata: ["host": .string(name), "retry-interval": "1s", "error": .string("\(error)")])
            return nil
        }
    }
}
