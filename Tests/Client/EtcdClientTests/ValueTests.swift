import Testing

@testable import EtcdClient

@Suite struct ValueTests {
    @Test(arguments: [
        ("http://one:1234", "one:1234", false), ("https://one", "one:2379", true), ("one:1234", "one:1234", nil),
        ("one", "one:2379", nil), ("127.0.0.1", "127.0.0.1:2379", nil), ("[::1]:99", "[::1]:99", nil),
        ("::1", "[::1]:2379", nil), ("http://[fe80::1]", "[fe80::1]:2379", false), ("HTTP://one/", "one:2379", false),
        ("unix:///run/etcd.sock", "localhost", false), ("unix:relative", "localhost", false),
        ("unixs:///run/etcd.sock", "localhost", true), (":99", "localhost:99", nil),
        ("https://:99", "localhost:99", true), ("http://one:99/v3", "one:99", false),
    ])
    func endpointsHaveManyForms(_ text: String, _ authority: String, _ isSecure: Bool?) throws {
        let endpoint = try Etcd.Endpoint(text)
        #expect(endpoint.authority == authority && endpoint.isSecure == isSecure && endpoint.description == text)
    }

    @Test(arguments: [
        "", "http://", "ftp://one", "one:port", "one:0", "one:65536", "unix://", "one/path", "a b",
    ])
    func whatIsNoEndpointIsRefused(_ text: String) {
        #expect(throws: Etcd.ConfigurationError.self) { try Etcd.Endpoint(text) }
    }

    @Test(arguments: ["a:1,b:2", ",a:1,,b:2,", " a:1 , b:2\r\n", #""a:1","b:2""#])
    func listsAreTakenAsPeopleSaveThem(_ text: String) throws {
        #expect(try Etcd.Endpoint.list(text).map(\.description) == ["a:1", "b:2"])
    }

    @Test func rangesContainWhatEtcdWouldReturn() {
        let keys: [Etcd.Bytes] = ["a", "ab", "b", "c"]
        func found(_ range: Etcd.KeyRange) -> [Etcd.Bytes] { keys.filter(range.contains) }
        #expect(found(.all) == keys)
        #expect(found(.key("ab")) == ["ab"])
        #expect(found(.prefix("a")) == ["a", "ab"])
        #expect(found(.prefix("")) == keys)
        #expect(found(.from("ab")) == ["ab", "b", "c"])
        #expect(found(.range("ab", to: "c")) == ["ab", "b"])
        #expect(Etcd.KeyRange.prefix([1, 255] as [UInt8]).end == Etcd.Bytes([2]))
        #expect(Etcd.KeyRange.prefix([255, 255] as [UInt8]).end == Etcd.Bytes([0]))
    }

    @Test func aNamespaceKeepsRangesInside() {
        let namespace = Namespace(prefix: Array("app/".utf8))
        #expect(namespace.full(.all) == .range("app/\0", to: "app0"))
        #expect(namespace.full(.prefix("x")) == .range("app/x", to: "app/y"))
        #expect(namespace.full(.key("x")) == .key("app/x"))
        #expect(namespace.full(.from("x")) == .range("app/x", to: "app0"))
    }

    @Test func bytesAreShownAsText() {
        #expect("\(Etcd.Bytes("grün"))" == "grün")
        #expect("\(Etcd.Bytes([0x61, 0xFF, 0x0A]))" == "a\\xff\\x0a")
        #expect(Etcd.Bytes("a") < "b" && Etcd.Bytes("a") < "aa")
    }

    @Test func revisionsNeverGoBack() async throws {
        let etcd = try Etcd("http://127.0.0.1:1").ordered()
        @Sendable func header(_ revision: Int) -> Etcd.ResponseHeader {
            var header = Etcd.ResponseHeader()
            header.revision = revision
            return header
        }
        // An answer may be older than one to a read that began later.
        let overtaken = try await etcd.inOrder(\.self) {
            _ = try await etcd.inOrder(\.self) { header(7) }
            return header(5)
        }
        #expect(overtaken.revision == 5)
        var answers = [6, 7]
        let next = try await etcd.inOrder(\.self) { header(answers.removeFirst()) }
        #expect(next.revision == 7)
        await #expect(throws: Etcd.StaleAnswerError.self) { try await etcd.inOrder(\.self) { header(6) } }
    }

    @Test func pagesOfAScanShrinkWithLargeValues() {
        let sizes = [(16, 10), (1_000, 10), (16, 1_000_000), (1, 9_000_000)].map { (count: Int, bytes: Int) in
            let pair = Etcd.KeyValue(key: "key", value: Etcd.Bytes([UInt8](repeating: 0, count: bytes)))
            return Etcd.Scan.pageSize(after: Array(repeating: pair, count: count))
        }
        #expect(sizes == [64, 1_000, 4, 1])
    }

    @Test func aFeedKeepsItsOrderAndItsLimit() async throws {
        let feed = Feed<Int>(limit: 3)
        let (relief, relieved) = (Feed<Void>(), { @Sendable (feed: Feed<Void>) in _ = feed.push(()) })
        #expect(!feed.push(1) { relieved(relief) })
        #expect(!feed.push(2) { relieved(relief) })
        #expect(feed.push(3) { relieved(relief) })
        feed.finish()
        for expected in [1, 2, 3] { #expect(try await feed.next() == expected) }
        _ = try await relief.next()
        #expect(try await feed.next() == nil)
    }
}
