import FoundationEssentials

/// Whether a downgrade is in progress, and its target, in the JSON that etcd keeps in the `cluster` bucket.
package struct DowngradeState: Equatable, Sendable {
    /// The target of the downgrade; nil when none is in progress.
    package var target: ClusterVersion?

    /// The state during a downgrade to `target`, or without a downgrade.
    package init(target: ClusterVersion?) {
        self.target = target
    }

    private struct Stored: Decodable {
        var target: String?
        var enabled: Bool?

        enum CodingKeys: String, CodingKey {
            case target = "target-version"
            case enabled
        }
    }

    private struct Attributes: Decodable {
        var downgrade: Stored?
    }

    /// Reads the state; nil when it is something else.
    package init?(_ bytes: [UInt8]) {
        guard let stored = try? JSONDecoder().decode(Stored.self, from: Data(bytes)) else { return nil }
        self.init(stored)
    }

    /// Reads the state that a member's published attributes carry beside them, if they do.
    package init?(inAttributes bytes: [UInt8]) {
        guard let attributes = try? JSONDecoder().decode(Attributes.self, from: Data(bytes)),
            let stored = attributes.downgrade
        else { return nil }
        self.init(stored)
    }

    private init?(_ stored: Stored) {
        guard stored.enabled == true else {
            self.init(target: nil)
            return
        }
        guard let version = ClusterVersion(stored.target ?? "") else { return nil }
        self.init(target: version)
    }

    /// The state as etcd stores it.
    package var encoded: [UInt8] {
        Array("{\"target-version\":\"\(target?.description ?? "")\",\"enabled\":\(target != nil)}".utf8)
    }
}
