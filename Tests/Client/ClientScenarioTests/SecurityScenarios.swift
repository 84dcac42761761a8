import EtcdClient
import Foundation
import Testing

/// Users, tokens that expire and certificates, on a cluster of their own: while users are on, nobody else gets in.
@Suite(.enabled(if: Scenario.variable("ETCD_CERT") != nil, "ETCD_CERT names no certificate"), .serialized)
struct SecurityScenarios {
    @Test func tokensAreRenewedAndPermissionsHold() async throws {
        let open = try Etcd(Scenario.configuration())
        let authentication = open.authentication
        for name in ["root", "reader"] {
            try await authentication.addRole(name)
            try await authentication.addUser(name, password: "secret")
            try await authentication.grant(role: name, toUser: name)
        }
        try await authentication.grant(Etcd.Permission(.read, to: .prefix("open/")), toRole: "reader")
        try await authentication.enable()

        var configuration = try Scenario.configuration()
        configuration.credentials = Etcd.Credentials(user: "root", password: "secret")
        let root = try Etcd(configuration)
        try await root.put("open/key", "value")
        #expect(try await root.authentication.isEnabled())
        configuration.credentials?.user = "reader"
        let reader = try Etcd(configuration)
        let watch = try await reader.watch(.prefix("open/"))
        #expect(try await reader.get("open/key")?.value == "value")
        await #expect(throws: EtcdError.permissionDenied) { try await reader.put("open/key", "other") }
        await #expect(throws: EtcdError.permissionDenied) { _ = try await reader.watch("closed") }

        // The server forgets tokens that nobody has used for two seconds.
        try await Task.sleep(for: .seconds(5))
        try await root.put("open/key", "later")
        #expect(try await reader.get("open/key")?.value == "later")
        for try await event in watch {
            #expect(event.value == "later")
            break
        }

        configuration.credentials?.password = "wrong"
        await #expect(throws: EtcdError.authenticationFailed) { try await Etcd(configuration).get("open/key") }
        await #expect(throws: EtcdError.authenticationFailed) { _ = try await Etcd(configuration).watch("open/key") }
        try await root.authentication.disable()
        try await open.put("closed", "open again")
        // Who has a password where none is needed is let in.
        #expect(try await root.get("closed") != nil)
    }

    @Test func certificatesAreReadAgain() async throws {
        let path = FileManager.default.temporaryDirectory.appendingPathComponent("\(UUID().uuidString).pem").path
        defer { try? FileManager.default.removeItem(atPath: path) }
        let right = try String(contentsOfFile: try #require(Scenario.variable("ETCD_CA")), encoding: .utf8)
        // The server's authority has not signed itself with the client's certificate.
        try FileManager.default.copyItem(atPath: try #require(Scenario.variable("ETCD_CERT")), toPath: path)
        var configuration = try Scenario.configuration()
        configuration.tls?.trusted = .file(path)
        let etcd = try Etcd(configuration)
        let error = await #expect(throws: EtcdError.self) {
            try await etcd.timingOut(after: .milliseconds(500)).get("key")
        }
        #expect(error?.code == .unavailable && error?.message.contains("signed by unknown authority") == true)
        try right.write(toFile: path, atomically: true, encoding: .utf8)
        _ = try await etcd.get("key")
        configuration.tls = Etcd.TLS(
            trusting: .pem(right), certificate: configuration.tls?.certificate, key: configuration.tls?.key)
        _ = try await Etcd(configuration).get("key")
    }
}
