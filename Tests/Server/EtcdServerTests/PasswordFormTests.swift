import EtcdMembership
import Testing

@testable import EtcdServer

/// What an entry has besides a password's hash, by the cluster's version and what the other members are.
@Suite struct PasswordFormTests {
    @Test(
        arguments: [
            // No member of 3.4 can be there.
            ("3.7", [], .hash), ("3.5", ["3.5.30", "3.7.1"], .hash), (nil, [], .hash),
            ("3.0", ["3.7.1", "3.5.30"], .hash),
            // One is.
            ("3.4", ["3.4.23", "3.7.1"], .hashAndPassword), ("3.0", ["3.4.45", nil], .hashAndPassword),
            (nil, ["3.4.23"], .hashAndPassword), ("3.7", ["3.4.23", "3.7.1"], .hashAndPassword),
            // A member that is away may come back as 3.4, whatever the cluster's version.
            ("3.7", ["3.7.1", nil], .hashAndFiller), ("3.5", [nil, nil], .hashAndFiller),
            // One was when all were asked, and is away.
            ("3.4", ["3.7.1", nil], .hashAndPassword),
            // A new cluster whose last member has not come; it may be anything.
            ("3.0", ["3.7.1", nil], .hashAndFiller), (nil, [nil], .hashAndFiller),
            // A cluster that is held at 3.4, or being taken back to it.
            ("3.4", ["3.7.1", "3.7.1"], .hashAndPassword), ("3.4", [], .hashAndPassword),
        ] as [(String?, [String?], PasswordForm)])
    func forms(_ cluster: String?, _ others: [String?], _ form: PasswordForm) {
        let version = cluster.flatMap { ClusterVersion($0, isLenient: true) }
        #expect(PasswordForm(cluster: version, others: others.map { $0.flatMap { PatchRelease($0) } }) == form)
    }
}
