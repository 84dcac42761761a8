import FoundationEssentials

/// A new folder that is removed, with its contents, when the last reference goes.
package final class TemporaryFolder: Sendable {
    /// Short enough for the path of a Unix socket in it.
    package let path = "/tmp/etcd-test-\(UUID().uuidString)"

    package init() throws { try FileManager.default.createDirectory(atPath: path, withIntermediateDirectories: false) }

    deinit { try? FileManager.default.removeItem(atPath: path) }
}
