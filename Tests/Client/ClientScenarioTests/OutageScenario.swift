import EtcdClient
import Foundation
import Testing

/// All members are killed and come back. The scenario and whoever kills them take turns by making and removing the file that
/// `ETCD_OUTAGE` names.
@Test(.enabled(if: Scenario.variable("ETCD_OUTAGE") != nil, "ETCD_OUTAGE names no file"))
func anOutageIsSurvived() async throws {
    let file = try #require(Scenario.variable("ETCD_OUTAGE"))
    let etcd = try Scenario.client()
    let registry = etcd.registry()
    let registration = try await registry.register(Etcd.ServiceInstance("users", address: "one:80"), for: .seconds(2))
    let directory = try await registry.directory(of: "users")
    let watch = try await etcd.watch("key")

    #expect(FileManager.default.createFile(atPath: file, contents: nil))
    while FileManager.default.fileExists(atPath: file) { try await Task.sleep(for: .milliseconds(20)) }
    // Longer than the registration's lease.
    let error = await #expect(throws: EtcdError.self) { try await etcd.timingOut(after: .seconds(3)).get("key") }
    #expect(error?.message.contains("Connection refused") == true)
    #expect(directory.choose()?.address == "one:80")
    #expect(FileManager.default.createFile(atPath: file, contents: nil))

    while (try? await etcd.put("key", "after")) == nil {}
    for try await event in watch {
        #expect(event.value == "after")
        break
    }
    while try await registry.instances(of: "users") != [registration.instance] {
        try await Task.sleep(for: .milliseconds(20))
    }
    for try await instances in directory.updates where instances == [registration.instance] { break }
    try await registration.end()
}
