import NIOCore
import Synchronization
import TestSupport
import Testing

@testable import EtcdClient
@testable import etcdctl

@Suite struct RegistrationTests {
    /// Each result as + or -, and the verdict after it.
    @Test(arguments: [
        (1, 1, "-+-+", "-+-+"), (2, 1, "+-++-+", "---+--"), (1, 3, "+--+---+", "++++++-+"), (0, -1, "+-", "+-"),
    ])
    func thresholds(successes: Int, failures: Int, results: String, verdicts: String) {
        var verdict = HealthVerdict(successThreshold: successes, failureThreshold: failures)
        let found = results.map { result -> Character in
            verdict.take(hasPassed: result == "+")
            return verdict.isHealthy ? "+" : "-"
        }
        #expect(String(found) == verdicts)
    }

    static let chunked = "HTTP/1.1 503 x\r\nTransfer-Encoding: chunked\r\n\r\n2;a\r\nno\r\n4\r\n db\n\r\n0\r\n"

    /// $ closes the connection.
    @Test(arguments: [
        ("HTTP/1.0 200 OK\n$", "passed"), ("HTTP/1.1 204\r\n\r\n", "passed"), ("HTTP/1.1 200 OK", "open"),
        ("HTTP/1.1 200\r\n\r\nok", "open"), ("HTTP/1.1 302\r\n\r\nok$", "passed"),
        ("HTTP/1.1 200\r\ncontent-LENGTH: 2\r\n\r\nok", "passed"),
        ("HTTP/1.1 200\r\nContent-Length: 3\r\n\r\nok", "open"),
        ("HTTP/1.1 200\r\nContent-Length: 3\r\n\r\nok$", "passed"),
        ("HTTP/1.1 200\r\nTransfer-Encoding: chunked\r\n\r\n5\r\nok$", "passed"),
        ("HTTP/1.1 503\r\nContent-Length: 3\r\n\r\nno$", "HTTP status 503: no"),
        (chunked, "HTTP status 503: no db"),
        ("HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 500 x\r\n$", "HTTP status 500"),
        ("HTTP/1.1 101 x\r\n\r\n", "HTTP status 101"),
        ("SSH-2.0-OpenSSH 200\r\n", "the response has no HTTP status"),
        (String(repeating: "x", count: 20_000), "the response has no HTTP status"),
    ])
    func responses(response: String, expected: String) {
        let dialogue = HTTPDialogue(request: "")
        for byte in response.utf8 {
            if byte == UInt8(ascii: "$") { dialogue.inputEnded() } else { dialogue.receive(ByteBuffer(bytes: [byte])) }
        }
        switch dialogue.result {
        case nil: #expect(expected == "open")
        case .success: #expect(expected == "passed")
        case .failure(let failure): #expect(failure.withOutput == expected)
        }
    }

    /// Whatever follows a bad status, the check fails, with a bounded output.
    /// As when one snapshot is restored again and again.
    @Test(arguments: [false, true]) func aLeaseThatKeepsComingBackIsARivalsUnlessItWasItsOwn(wasOwn: Bool) {
        var rivalry = Rivalry()
        let lease = Etcd.LeaseID(rawValue: 7)
        if wasOwn { rivalry.granted(lease) }
        for _ in 1...3 { rivalry.corrected(lease) }
        #expect(rivalry.yields(to: lease) == !wasOwn)
    }

    @Test func fuzzedResponses() throws {
        var random = SplitMix64(seed: 9112)
        let pieces = [
            "\r\n", ":", "0", "-1", "ffffffffffffffff", "é", "\nContent-Length: ", String(repeating: "9", count: 1_100),
        ]
        for _ in 0..<500 {
            var bytes = Array(Self.chunked.utf8)
            for _ in 0..<3 {
                let place = Int.random(in: 16..<bytes.count, using: &random)
                bytes.replaceSubrange(place...place, with: pieces.randomElement(using: &random)!.utf8)
            }
            let dialogue = HTTPDialogue(request: "")
            dialogue.receive(ByteBuffer(bytes: bytes))
            if dialogue.result == nil { dialogue.inputEnded() }
            let failure = #expect(throws: CheckFailure.self) { try dialogue.result?.get() }
            try #require(failure?.description == "HTTP status 503" && failure!.output.count <= 1_024, "\(bytes)")
        }
    }

    @Test(
        arguments: [
            ("http://a", "a:80 GET / HTTP/1.1"), ("HTTPS://[::1]?x#y", "[::1]:443 GET /?x HTTP/1.1"),
            ("http://a:81/b/c?d", "a:81 GET /b/c?d HTTP/1.1"), ("a:80/b", nil), ("http://a/b\r\nc: d", nil),
            ("http://u:p@a/", nil), ("http://a:0/", nil),
        ] as [(String, String?)])
    func urls(url: String, expected: String?) {
        let found = (try? HTTPDialogue.request(url)).map { "\($0.authority) \($1.prefix { $0 != "\r\n" })" }
        #expect(found == expected)
    }

    @Test(arguments: ["standard", "skydns", "go-micro", "grpc=/rpc/"], ["web", "Hello.srv"])
    func layoutsKeepAnInstance(name: String, service: String) throws {
        let layout = try Etcd.RegistryLayout.named(name, domain: "example.org")
        let instance = Etcd.ServiceInstance(
            service, address: "[fd00::1]:80", tags: ["a,b", "c"], metadata: ["zone": "b"])
        let pair = try layout.pair(for: instance)
        #expect(layout.instances(in: pair) == [instance] && layout.instances(of: service, in: pair) == [instance])
        #expect(layout.keys(service).contains(pair.key))
    }

    @Test func skyDNSKeysAndRecords() throws {
        let layout = Etcd.RegistryLayout.skyDNS()
        var instance = Etcd.ServiceInstance("web", id: "one", address: "10.0.0.1:80", weight: 2)
        #expect(
            try layout.pair(for: instance).description
                == #"/skydns/etcd/service/web/one: {"host":"10.0.0.1","id":"one","port":80,"service":"web","ttl":5,"weight":2}"#
        )
        instance.isHealthy = false
        let pair = try layout.pair(for: instance)
        #expect(!pair.value.string.contains(#""host""#) && layout.instances(in: pair) == [instance])
        let keys = ["a.b", "a:b", "a-b", "A-B", "/", String(repeating: "x", count: 64)].map {
            layout.key(Etcd.ServiceInstance("web", id: $0, address: "")).split(separator: "/").dropFirst(4)
        }
        #expect(Set(keys).count == 6 && keys.allSatisfy { $0.count == 1 && $0.joined().count <= 63 })
        // Its range has the keys of longer names, too.
        #expect(
            layout.instances(of: "web", in: .init(key: "/skydns/etcd/service/web-2/a", value: #"{"host":"a"}"#)).isEmpty
        )
    }

    /// Else a program that exits next would leave the check's process behind.
    @Test func aRunningCheckHasEndedWhenTheRegistrationReturns() async throws {
        let etcd = try Etcd(Etcd.Configuration(endpoints: Etcd.Endpoint.list("unix:///nonexistent/etcd")))
        let (starts, start) = AsyncStream.makeStream(of: Void.self)
        let hasEnded = Mutex(false)
        var check = Etcd.HealthCheck.custom {
            start.yield()
            try? await Task.sleep(for: .seconds(600))
            await Task { try? await Task.sleep(for: .milliseconds(50)) }.value
            hasEnded.withLock { $0 = true }
            throw CancellationError()
        }
        check.timeout = .seconds(600)
        let keeper = Task { [check] in
            try await etcd.registry().keepRegistered(Etcd.ServiceInstance("web", address: "h:1"), while: check)
        }
        for await _ in starts { break }
        keeper.cancel()
        try await keeper.value
        #expect(hasEnded.withLock { $0 })
    }

    @Test func aNewListingShowsOnlyWhatDiffers() {
        var changes = InstanceChanges()
        func list(_ pairs: KeyValuePairs<String, String>) -> [String] {
            let page = pairs.map { Etcd.KeyValue(key: .init($0), value: .init($1)) }
            return changes.take(.page(page, isFirst: true, isLast: true, revision: 1)) {
                [Etcd.ServiceInstance("web", id: $0.key.string, address: $0.value.string)]
            }.map { "\($0) \($1.id)" }
        }
        #expect(list(["a": "1", "b": "1", "c": "1"]) == ["added a", "added b", "added c"])
        #expect(list(["b": "1", "c": "2", "d": "1"]) == ["changed c", "added d", "removed a"])
    }
}
