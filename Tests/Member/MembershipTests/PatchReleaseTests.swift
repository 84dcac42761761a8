import Testing

@testable import EtcdMembership

/// Which patches apply entries as the newest of their series do.
@Suite struct PatchReleaseTests {
    @Test(
        arguments: [
            ("3.4.23", "3.4.44"), ("3.4.43", "3.4.44"), ("3.4.44", nil), ("3.4.45", nil), ("3.5.0", "3.5.33"),
            ("3.5.30", "3.5.33"), ("3.5.33", nil), ("3.6.13", "3.6.14"), ("3.6.14", nil), ("3.7.0", "3.7.1"),
            ("3.7.0-rc.1", "3.7.1"), ("3.7.1+git", nil), ("3.8.0", nil),
        ] as [(String, String?)])
    func neededPatches(_ version: String, _ needed: String?) throws {
        let release = try #require(PatchRelease(version))
        #expect(release.neededPatch?.description == needed)
    }

    @Test(arguments: ["", "3", "3.5", "3.5.", "3.5.x", "3.5.99999999999999999999", "three"])
    func whatIsNoVersion(_ text: String) {
        #expect(PatchRelease(text) == nil)
    }
}
