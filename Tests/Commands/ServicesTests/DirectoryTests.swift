import EtcdClient
import EtcdDNS
import TestSupport
import Testing

@testable import EtcdServices

@Suite struct DirectoryTests {
    static let here = ["/services/web/a": #"{"address":"10.0.0.1:80"}"#]
    static let sick = ["/services/web/a": #"{"address":"10.0.0.1:80","healthy":false}"#]
    static let there = ["/services/web/a": #"{"address":"10.9.0.1:80","tags":["canary"]}"#]

    @Test(
        arguments: [
            (here, there, "web", "NOERROR A 10.0.0.1"),
            (sick, there, "web", "NOERROR A 10.9.0.1"),
            ([:], there, "web", "NOERROR A 10.9.0.1"),
            (nil, there, "web", "NOERROR A 10.9.0.1"),
            (here, there, "canary.web", "NXDOMAIN +SOA"),
            (sick, there, "canary.web", "NOERROR A 10.9.0.1"),
            (sick, there, "ip-10-9-0-1", "NOERROR A 10.9.0.1"),
            (sick, sick, "web", "NOERROR +SOA"),
            (here, nil, "web", "NOERROR A 10.0.0.1"),
            (here, nil, "db", "NXDOMAIN +SOA"),
            // A cluster that was never heard from may have the name.
            (nil, there, "db", "SERVFAIL EDE 14"),
            (nil, nil, "web", "SERVFAIL EDE 14"),
        ] as [([String: String]?, [String: String]?, String, String)])
    func whoAnswers(primary: [String: String]?, fallback: [String: String]?, name: String, expected: String) throws {
        let directory = Directory(primary, fallback: .some(fallback))
        #expect(try directory.ask("\(name).service.etcd", "A", size: 1_232).summary == expected)
    }

    @Test func whatWasLastKnownIsServedAndMarked() throws {
        var directory = Directory(Self.here, fallback: Self.there)
        func said() throws -> [String] {
            try ["web", "db"].map { try directory.ask("\($0).service.etcd", "A", size: 512).summary } + [
                "\(try directory.get("/v1/services/web").body.contains(#""stale":true"#))"
            ]
        }
        let current = ["NOERROR A 10.0.0.1", "NXDOMAIN +SOA", "false"]
        let stale = ["NOERROR A 10.0.0.1 EDE 3", "NXDOMAIN +SOA EDE 19", "true"]
        let poll = try Route("/v1/services/web?digest=\(String(directory.digest(of: "web"), radix: 16))")
        directory[.fallback].freshness.read(failure: "away")
        #expect(try said() == current && poll.waits(in: directory))
        directory[.primary].freshness.read(failure: "no leader")
        #expect(try said() == stale && !poll.waits(in: directory))
        directory[.primary].freshness.interrupted(layout: 0, reason: "permission denied")
        directory[.primary].freshness.read(failure: nil)
        #expect(try said() == stale)
        #expect(try directory.get("/health").status == 200)
        for layout in layouts.indices { directory.list(Self.here, from: .primary, layout: layout) }
        #expect(try said() == current && poll.waits(in: directory))
    }

    /// A read that works (r), fails (f) or comes late (l), and a listing that begins (b) or ends (e). After each: loading, current or
    /// stale, or ! if a new listing is due.
    @Test(arguments: [
        ("berr", "lccc"), ("beffrrber", "lcss!sscc"), ("belbe", "lc!sc"), ("ffber", "lllsc"),
        ("bfrer", "llls!"), ("befrbfrer", "lcs!ssss!"),
    ])
    func theKeysAreListedAgainAfterAnOutage(events: String, expected: String) {
        var freshness = Freshness(layouts: 1)
        let states = events.map { event in
            switch event {
            case "b": freshness.beganListing(layout: 0)
            case "e": freshness.listed(layout: 0)
            default:
                freshness.read(failure: event == "f" ? "away" : nil, after: .seconds(event == "l" ? 60 : 1))
                if freshness.takeLayoutsToList() == [0] { return "!" }
            }
            return String(freshness.state.rawValue.prefix(1))
        }
        #expect(states.joined() == expected)
    }

    /// Puts, deletions and new listings in two clusters, against answers that are worked out from the keys each time.
    @Test(arguments: 0..<4 as Range<UInt64>) func answersFollowAModel(seed: UInt64) throws {
        struct Known {
            var service: String
            var host: Int
            var tags: [String]
            var isHealthy: Bool
            var value: String
            var priority: String
        }
        var random = SplitMix64(seed: seed)
        var directory = Directory([:], fallback: [:])
        var clusters: [[String: Known]] = [[:], [:]]
        for _ in 0..<150 {
            let (origin, layout) = (Int.random(in: 0...1, using: &random), Int.random(in: 0...1, using: &random))
            let from = Directory.Origin.allCases[origin]
            let (service, host) = (["a", "b"].randomElement(using: &random)!, Int.random(in: 1...4, using: &random))
            var instance = Etcd.ServiceInstance(
                service, id: "i\(Int.random(in: 0...1, using: &random))", address: "10.0.\(origin).\(host):80",
                tags: ["x", "X", "y"].filter { _ in Bool.random(using: &random) },
                metadata: ["priority": "\(Int.random(in: 1...2, using: &random))"])
            instance.isHealthy = Int.random(in: 0..<3, using: &random) > 0
            var pair = try layouts[layout].pair(for: instance)
            let step = Int.random(in: 0..<10, using: &random)
            if step == 0 { pair.value = "broken" }
            clusters[origin][pair.key.string] =
                step < 5
                ? nil
                : Known(
                    service: service, host: host, tags: instance.tags.map { $0.lowercased() },
                    isHealthy: instance.isHealthy,
                    value: pair.value.string, priority: instance.metadata["priority"]!)
            if step == 4 || step == 5 {
                directory.list(clusters[origin].mapValues(\.value), from: from, layout: layout)
            } else {
                let entry = (1...3).contains(step) ? Entry(deleting: pair.key.array) : Entry(pair, in: layouts[layout])
                #expect(
                    directory.take(.init(entries: [entry]), from: from, layout: layout).count == (step == 0 ? 1 : 0))
            }

            for (service, tag) in [("a", nil), ("a", "x"), ("b", nil), ("b", "y")] {
                let healthy = clusters.map { $0.values.filter { $0.service == service && $0.isHealthy } }
                let source = healthy[0].isEmpty ? 1 : 0
                let selected = healthy[source].filter { tag.map($0.tags.contains) ?? true }
                let best = selected.map(\.priority).min()
                let hosts = selected.filter { $0.priority == best }.map {
                    "10.0.\(source).\($0.host)"
                }
                let reply = try directory.ask("\(tag ?? "").\(service).service.etcd", "A", turn: random.next())
                #expect(reply.answers.map { String($0.split(separator: " ")[3]) }.sorted() == Set(hosts).sorted())
            }
        }
        // Nothing is left behind, and the order of changes does not show.
        let fresh = Directory(clusters[0].mapValues(\.value), fallback: clusters[1].mapValues(\.value))
        for origin in directory.origins {
            let (one, other) = (directory[origin].catalog, fresh[origin].catalog)
            #expect(
                Set(one.nodes.keys) == Set(other.nodes.keys) && one.addresses == other.addresses
                    && one.counts == other.counts)
        }
        for target in ["/v1/services", "/v1/services/a?all", "/v1/http_sd"] {
            #expect(try directory.get(target) == fresh.get(target))
        }
    }

    @Test func aKeyMayHaveSeveralInstances() throws {
        var directory = Directory(layouts: [.goMicro()], hasFallback: false, maximumKeys: 1)
        let value = #"{"name":"web","nodes":[{"address":"10.0.0.1:80"},{"address":"10.0.0.2:80"}]}"#
        let entry = Entry(.init(key: "/micro/registry/web/a", value: .init(value)), in: .goMicro())
        _ = directory.take(.init(entries: [entry], endsListing: true), from: .primary, layout: 0)
        #expect(try directory.ask("web.service.etcd", "A").summary == "NOERROR A 10.0.0.1, A 10.0.0.2")
        _ = directory.take(.init(entries: [Entry(deleting: entry.key)]), from: .primary, layout: 0)
        #expect(try directory.ask("web.service.etcd", "A").summary == "NXDOMAIN +SOA")
    }

    @Test func entriesBeyondTheLimitsAreLeftOut() {
        var directory = Directory(layouts: layouts, hasFallback: false, maximumKeys: 1)
        let values = [
            #"{"address":"a:1","tags":\#((0...64).map(String.init))}"#,
            #"{"address":"a:1","version":"\#(String(repeating: "v", count: 40_000))"}"#, #"{"address":""}"#,
            #"{"address":"a:1"}"#, #"{"address":"a:2"}"#,
        ]
        let entries = values.enumerated().map {
            Entry(.init(key: "/services/a/\($0)", value: .init($1)), in: .standard)
        }
        let flaws = directory.take(.init(entries: entries), from: .primary, layout: 0).map(\.flaw)
        #expect(flaws == [.tooLarge, .tooLarge, .unreadable, .tooMany])
    }

    @Test(arguments: [
        ("/v1/services", 200, #""services":[{"service":"a b","cluster":"primary","instances":2,"healthy":1}]}"#),
        ("/v1/services/a%20b?tag=x&tag=y", 200, #""instances":[]}"#),
        (
            "/v1/services/a%20b?tag=x", 200,
            #""instances":[{"id":"1","address":"h:1","healthy":true,"weight":1.5,"load":0,"version":"","tags":["x"],"#
                + #""metadata":{"a-b":"\u003c\"","a.b":"2"}}]}"#
        ),
        ("/v1/services/a%20b?all", 200, #""id":"2""#),
        ("/v1/services/none", 200, #""instances":[]}"#),
        (
            "/v1/http_sd?service=a+b", 200,
            #"[{"targets":["h:1"],"labels":{"__meta_etcd_service":"a b","__meta_etcd_id":"1","__meta_etcd_cluster":"primary","#
                + #""__meta_etcd_healthy":"true","__meta_etcd_version":"","__meta_etcd_tags":",x,","#
                + #""__meta_etcd_metadata_a_b":"\u003c\""}}]"#
        ),
        ("/v1/services/a?tags=x", 400, "tag, all"), ("/v1/services/%4", 400, "%"),
        ("/v1/services?wait=5", 400, "duration"),
        ("/v1/services?digest=z", 400, "digest"), ("/", 404, "/v1/services"), ("", 404, "/v1/services"),
    ])
    func pages(target: String, status: Int, part: String) throws {
        let directory = Directory([
            "/services/a b/1":
                #"{"id":"1","address":"h:1","tags":["x"],"weight":1.5,"metadata":{"a-b":"<\"","a.b":2}}"#,
            "/services/a b/2": #"{"id":"2","address":"h:2","healthy":false}"#,
        ])
        let response = try directory.get(target)
        #expect(response.status == status && response.body.contains(part), "\(response)")
        if status == 200 { #expect(try Directory(nil).get(target).status == 503) }
    }
}
