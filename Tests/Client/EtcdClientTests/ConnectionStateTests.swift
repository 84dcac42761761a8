import EtcdClient
import Testing

@Suite struct ConnectionStateTests {
    @Test func theStateNamesWhatIsWrongAndEndsWithTheClient() async throws {
        let etcd = try Etcd("unix:///nonexistent/etcd.socket")
        var states = etcd.connectionStates.makeAsyncIterator()
        #expect(await states.next() == .idle)
        let call = Task { try await etcd.timingOut(after: nil).put("key", "value") }
        var state = await states.next()
        if state == .connecting { state = await states.next() }
        #expect(state == .transientFailure(reason: "unix:///nonexistent/etcd.socket: No such file or directory"))
        await etcd.close()
        let error = await #expect(throws: EtcdError.self) { try await call.value }
        #expect(error == .closed && error?.mayHaveHappened == false)
        #expect(await states.next() == .closed)
        #expect(await states.next() == nil)
    }

    @Test func nothingThatIsPrintedShowsASecret() throws {
        var configuration = Etcd.Configuration(endpoints: try Etcd.Endpoint.list("one"))
        configuration.credentials = Etcd.Credentials(user: "root", password: "secret")
        configuration.token = "secret"
        for value in [configuration, configuration.credentials as Any, try Etcd(configuration)] as [Any] {
            var text = "\(value) \(String(reflecting: value))"
            dump(value, to: &text)
            #expect(text.contains("root") && !text.contains("secret"))
        }
    }
}
