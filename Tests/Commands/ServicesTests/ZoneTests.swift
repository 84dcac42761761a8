import EtcdDNS
import Glibc
import TestSupport
import Testing

@testable import EtcdServices

@Suite struct ZoneTests {
    static let pairs = [
        "/services/web/a": #"{"address":"10.0.0.1:80","tags":["Canary","v1.2"],"weight":3}"#,
        "/services/web/b": #"{"address":"10.0.0.1:81","weight":0}"#,
        "/services/web/c": #"{"address":"[fd00::1]:80","metadata":{"priority":"20"}}"#,
        "/services/web/d": #"{"address":"10.0.0.4:80","healthy":false,"tags":["old"]}"#,
        "/services/web/broken": "{",
        "/services/mistyped/a": #"{"address":"10.0.0.256:80"}"#,
        "/services/hello.srv.say/a": #"{"address":"http://10.0.0.5:8080/path"}"#,
        "/skydns/etcd/service/db": #"{"Host":"10.0.1.1"}"#,
        "/skydns/etcd/service/mail/east/x1": #"{"host":"10.0.1.2","port":25,"priority":5}"#,
        "/skydns/etcd/service/mail/West/x2/": #"{"host":"10.0.1.3","port":25}"#,
        "/skydns/etcd/service/cache/one": #"{"host":"10.0.2.1","tags":["one"]}"#,
        "/skydns/etcd/service/cache/one/below": #"{"host":"10.0.2.2"}"#,
        "/skydns/etcd/service/cache/two": #"{"host":"10.0.2.3","tags":["one"]}"#,
        "/skydns/etcd/service/outside": #"{"host":"example.org","port":443}"#,
        "/skydns/etcd/service/inside": #"{"host":"db.service.etcd."}"#,
        "/skydns/etcd/service/dangling": #"{"host":"none.service.etcd"}"#,
        "/skydns/etcd/service/loop": #"{"host":"loop.service.etcd"}"#,
    ]
    let directory = Directory(pairs)

    @Test(arguments: [
        ("web", "A", "NOERROR A 10.0.0.1"),
        ("web", "AAAA", "NOERROR +SOA"),
        ("web", "ANY", "NOERROR A 10.0.0.1"),
        ("web", "TXT", "NOERROR +SOA"),
        (
            "web", "SRV",
            "NOERROR SRV 10 3 80 ip-10-0-0-1.service.etcd., SRV 10 0 81 ip-10-0-0-1.service.etcd., "
                + "SRV 20 1 80 ip-fd00-0-0-0-0-0-0-1.service.etcd."
        ),
        ("canary.web", "A", "NOERROR A 10.0.0.1"),
        ("canary.web", "AAAA", "NOERROR +SOA"),
        ("_web._canary", "SRV", "NOERROR SRV 10 3 80 ip-10-0-0-1.service.etcd."),
        ("_db._tcp", "SRV", "NOERROR SRV 10 100 0 ip-10-0-1-1.service.etcd."),
        ("old.web", "A", "NOERROR +SOA"),
        ("other.web", "A", "NXDOMAIN +SOA"),
        ("mistyped", "A", "NXDOMAIN +SOA"),
        ("none", "A", "NXDOMAIN +SOA"),
        ("_none._tcp", "SRV", "NXDOMAIN +SOA"),
        // Names that exist only because there are names below them.
        ("_tcp", "A", "NOERROR +SOA"),
        ("2.web", "A", "NOERROR +SOA"),
        ("srv.say", "A", "NOERROR +SOA"),
        ("hello.srv.say", "SRV", "NOERROR SRV 10 1 8080 ip-10-0-0-5.service.etcd."),
        // The targets of SRV records.
        ("ip-10-0-0-1", "A", "NOERROR A 10.0.0.1"),
        ("ip-10-0-0-1", "AAAA", "NOERROR +SOA"),
        ("ip-fd00-0-0-0-0-0-0-1", "AAAA", "NOERROR AAAA fd00:0:0:0:0:0:0:1"),
        ("ip-10-9-9-9", "A", "NXDOMAIN +SOA"),
        // What was written for CoreDNS.
        ("mail", "SRV", "NOERROR SRV 5 100 25 ip-10-0-1-2.service.etcd., SRV 10 100 25 ip-10-0-1-3.service.etcd."),
        ("east.mail", "A", "NOERROR A 10.0.1.2"),
        ("x1.east.mail", "A", "NOERROR A 10.0.1.2"),
        ("X2.west.mail", "A", "NOERROR A 10.0.1.3"),
        ("east/x1.mail", "A", "NXDOMAIN +SOA"),
        ("one.cache", "A", "NOERROR A 10.0.2.1, A 10.0.2.2"),
        ("_cache._one", "A", "NOERROR A 10.0.2.1, A 10.0.2.3"),
        ("outside", "CNAME", "NOERROR +SOA"),
        ("_outside._tcp", "A", "NOERROR +SOA"),
        ("inside", "TXT", "NOERROR CNAME db.service.etcd. +SOA"),
        ("_inside._tcp", "A", "NOERROR A 10.0.1.1"),
        ("_loop._tcp", "A", "NOERROR +SOA"),
        ("outside", "SRV", "NOERROR SRV 10 100 443 example.org."),
        ("inside", "A", "NOERROR CNAME db.service.etcd., A 10.0.1.1"),
        ("inside", "AAAA", "NOERROR CNAME db.service.etcd. +SOA"),
        ("dangling", "A", "NXDOMAIN CNAME none.service.etcd. +SOA"),
        ("loop", "A", "NOERROR CNAME loop.service.etcd."),
        // The apex.
        ("", "SOA", "NOERROR SOA localhost. hostmaster.service.etcd. 1 3600 600 86400 5"),
        ("", "NS", "NOERROR +SOA"),
        ("", "AAAA", "NOERROR +SOA"),
        ("", "AXFR", "REFUSED"),
    ])
    func answers(name: String, type: String, expected: String) throws {
        let reply = try directory.ask("\(name).service.etcd", type)
        #expect(reply.summary == expected)
        #expect(reply.flags & 0x0480 == (expected == "REFUSED" ? 0 : 0x0400), "authoritative, and never recursive")
    }

    @Test(arguments: [
        ("/skydns/etcd/service/x1", #"{"host":"10.0.0.1"}"#, "NOERROR A 10.0.0.1"),
        ("/skydns/etcd/service/x1", #"{"host":"none.service.etcd"}"#, "NOERROR +SOA"),
        ("/services/web/a", #"{"address":"10.0.0.1:80"}"#, "NOERROR +SOA"),
    ])
    func theDomainItselfHasTheRecordsOfCoreDNS(key: String, value: String, expected: String) throws {
        #expect(try Directory([key: value]).ask("service.etcd", "A").summary == expected)
    }

    @Test func letterCaseIsIgnoredAndKept() throws {
        let reply = try directory.ask("cAnArY.WEB.Service.ETCD", "SRV")
        #expect(reply.questions == ["cAnArY.WEB.Service.ETCD."])
        #expect(reply.answers == ["cAnArY.WEB.Service.ETCD. 5 SRV 10 3 80 ip-10-0-0-1.service.etcd."])
        #expect(reply.sections[2] == ["ip-10-0-0-1.service.etcd. 5 A 10.0.0.1"])
    }

    @Test func eachInstanceOfTheBestRankComesFirstInTurn() throws {
        let pairs = (0..<4).map { ("/services/web/\($0)", #"{"address":"10.0.0.1:8\#($0)","weight":\#($0 % 2)}"#) }
        let directory = Directory(Dictionary(uniqueKeysWithValues: pairs))
        let firsts = try (0..<4).map {
            try directory.ask("web.service.etcd", "SRV", turn: $0).answers[0].split(separator: " ")[5]
        }
        #expect(firsts == ["81", "83", "81", "83"])
    }

    @Test func eachAddressOfAFamilyComesFirstInTurn() throws {
        let addresses = ["10.0.0.1", "[fd00::1]", "[fd00::2]", "10.0.0.2", "10.0.0.3"]
        let pairs = addresses.enumerated().map { ("/services/web/\($0)", #"{"address":"\#($1):80"}"#) }
        let directory = Directory(Dictionary(uniqueKeysWithValues: pairs))
        for (type, expected) in [("A", "123123"), ("AAAA", "121212")] {
            let firsts = try (0..<6).map { try directory.ask("web.service.etcd", type, turn: $0).answers[0].suffix(1) }
            #expect(firsts.joined() == expected)
        }
    }

    @Test func aHostNameIsAnAliasUnlessTheLastLookupFoundAddresses() throws {
        let pairs = ["/services/db/a": #"{"address":"db.example.org:1"}"#]
        var (directory, now) = (Directory(pairs), ContinuousClock.now)
        let alias = "NOERROR CNAME db.example.org."
        #expect(try directory.ask("db.service.etcd", "A").summary == alias)
        let success = ([IPAddress("10.0.0.1")!], "NOERROR A 10.0.0.1")
        let lookups: [([IPAddress], String)] = [success, ([], alias), success]
        for (addresses, expected) in lookups {
            let due = directory[.primary].catalog.hosts.takeDue(at: now)
            _ = directory[.primary].catalog.hosts.found(addresses, for: try #require(due), at: now)
            directory.list(pairs, from: .primary, layout: 0)
            let early = directory[.primary].catalog.hosts.takeDue(at: now)
            #expect(try directory.ask("db.service.etcd", "A").summary == expected && early == nil)
            now += HostTable.refresh
        }
        directory.list([:], from: .primary, layout: 0)
        let unused = directory[.primary].catalog.hosts.takeDue(at: now)
        #expect(unused == nil)
    }

    @Test(arguments: [
        ["/services/db/a": #"{"address":"db.example.org:1"}"#],
        ["/skydns/etcd/service/db": #"{"host":"db.example.org"}"#],
        [
            "/services/db/a": #"{"address":"db.example.org:1"}"#,
            "/services/db/standby": #"{"address":"10.0.0.9:1","metadata":{"priority":"20"}}"#,
        ],
    ])
    func aServerThatStartsGivesNoAnswerBeforeItHasLookedUpTheHost(pairs: [String: String]) throws {
        var directory = Directory(nil)
        for layout in layouts.indices { directory.list(pairs, from: .primary, layout: layout) }
        #expect(try directory.ask("db.service.etcd", "A").summary.hasPrefix("SERVFAIL"))
        #expect(try directory.ask("db.service.etcd", "SRV").summary.hasPrefix("NOERROR"))
        let due = directory[.primary].catalog.hosts.takeDue(at: .now)
        _ = directory[.primary].catalog.hosts.found([IPAddress("10.0.0.1")!], for: try #require(due), at: .now)
        #expect(try directory.ask("db.service.etcd", "A").summary.hasSuffix("A 10.0.0.1"))
    }

    @Test(arguments: ["10.0.0.1:1", "[fd00::1]:1", "a.example.org:1"])
    func oneAddressEndsTheWaitForBothFamilies(address: String) throws {
        let pairs = ["/services/db/a": #"{"address":"\#(address)"}"#, "/services/db/b": #"{"address":"silent.org:1"}"#]
        var directory = Directory(nil)
        for layout in layouts.indices { directory.list(pairs, from: .primary, layout: layout) }
        let sound = try #require(DNSName("a.example.org"))
        _ = directory[.primary].catalog.hosts.found([IPAddress("10.0.0.1")!], for: sound, at: .now)
        for type in ["A", "AAAA"] { #expect(try directory.ask("db.service.etcd", type).summary.hasPrefix("NOERROR")) }
    }

    @Test func aResolverThatStartsAfterTheServerIsAwaitedForAWhile() throws {
        var (hosts, now) = (HostTable(), ContinuousClock.now)
        let name = try #require(DNSName("db.example"))
        hosts.count(name, 1)
        var attempts = 0
        while hosts.isAwaited(name), let due = hosts.takeDue(at: now) {
            _ = hosts.found(nil, for: due, at: now)
            attempts += 1
            now += .seconds(1)
        }
        #expect(attempts == 11 && !hosts.isAwaited(name))
    }

    @Test func addressesOutlastAFailingResolverForAWhile() throws {
        var hosts = HostTable()
        let (name, start) = (try #require(DNSName("db.example")), ContinuousClock.now)
        let address = try #require(IPAddress("10.0.0.1"))
        hosts.count(name, 1)
        _ = hosts.found([address], for: name, at: start)
        _ = hosts.found(nil, for: name, at: start + HostTable.refresh)
        #expect(hosts.addresses(of: name) == [address])
        let isLost = hosts.found(nil, for: name, at: start + HostTable.maximumStaleness)
        #expect(isLost && hosts.addresses(of: name).isEmpty)
    }

    @Test(arguments: [[], ["fd00::1"]])
    func aCachedAnswerForOneFamilyHidesNoFailureOfTheOther(cached: [String]) throws {
        var hosts = HostTable()
        let (name, start) = (try #require(DNSName("db.example")), ContinuousClock.now)
        let (four, six) = (try #require(IPAddress("10.0.0.1")), cached.compactMap { IPAddress($0) })
        hosts.count(name, 1)
        _ = hosts.found([four] + six, for: name, at: start)
        let (answer, isPartial) = HostLookups.combine((nil, six), had: [four] + six)
        _ = hosts.found(answer, isPartial: isPartial, for: name, at: start + .seconds(65))
        #expect(hosts.addresses(of: name) == [four] + six)
        let isLost = hosts.found(answer, isPartial: isPartial, for: name, at: start + HostTable.maximumStaleness)
        #expect(isLost && hosts.addresses(of: name) == six)
    }

    @Test func anEmptyAnswerForOneFamilyHidesNoFailureOfAFirstLookup() {
        #expect(HostLookups.combine((nil, []), had: []).addresses == nil)
        #expect(HostLookups.combine(([], nil), had: []).addresses == nil)
        #expect(HostLookups.combine(([], []), had: []).addresses == [])
        let found = [IPAddress("10.0.0.1")!]
        #expect(HostLookups.combine((found, nil), had: []) == (found, false))
    }

    @Test func namesThatKeepFailingTakeFewLookupsAndComeLast() throws {
        var (hosts, now) = (HostTable(), ContinuousClock.now)
        hosts.isLoading = false
        let (sound, address) = (try #require(DNSName("sound.example")), try #require(IPAddress("10.0.0.1")))
        for number in 0..<30 { hosts.count(try #require(DNSName("h\(number).silent.example")), 1) }
        hosts.count(sound, 1)
        var rounds: [[DNSName]] = []
        for _ in 0..<3 {
            var due: [DNSName] = []
            while let name = hosts.takeDue(at: now) { due.append(name) }
            for name in due { _ = hosts.found(name == sound ? [address] : nil, for: name, at: now) }
            rounds.append(due)
            now += HostTable.refresh
        }
        let expected: [Int] = [31, 31, 1 + HostTable.maximumRetries]
        #expect(rounds.map(\.count) == expected)
        #expect(rounds[2].first == sound)
        var recovered = 0
        while let name = hosts.takeDue(at: now) {
            _ = hosts.found([address], for: name, at: now)
            recovered += 1
        }
        #expect(recovered == 31)
    }

    @Test func aNameKeepsItsAddressesAndItsTurnBehindSilentOnes() throws {
        var (hosts, now) = (HostTable(), ContinuousClock.now)
        hosts.isLoading = false
        let (sound, absent) = (try #require(DNSName("sound.example")), try #require(DNSName("absent.example")))
        let address = try #require(IPAddress("10.0.0.1"))
        for number in 0..<3_000 { hosts.count(try #require(DNSName("h\(number).silent.example")), 1) }
        for name in [sound, absent] { hosts.count(name, 1) }
        var lookups: [DNSName: Int] = [:]
        // As if 100 threads each waited ten seconds for a silent server.
        for _ in 0..<10_000 {
            now += .milliseconds(100)
            guard let name = hosts.takeDue(at: now) else { continue }
            _ = hosts.found(name == sound ? [address] : name == absent ? [] : nil, for: name, at: now)
            lookups[name, default: 0] += 1
            if lookups[sound] != nil { try #require(hosts.addresses(of: sound) == [address]) }
        }
        #expect([sound, absent].allSatisfy { lookups[$0, default: 0] > 30 })
    }

    @Test func aHostWithoutAnAddressHidesNoOther() throws {
        var directory = Directory([
            "/services/db/a": #"{"address":"a.example.org:1"}"#, "/services/db/b": #"{"address":"b.example.org:1"}"#,
        ])
        let due = directory[.primary].catalog.hosts.takeDue(at: .now)
        _ = directory[.primary].catalog.hosts.found([IPAddress("10.0.0.1")!], for: try #require(due), at: .now)
        #expect(try directory.ask("db.service.etcd", "A").summary == "NOERROR A 10.0.0.1")
        #expect(try !directory.ask("db.service.etcd", "AAAA").summary.contains("CNAME"))
    }

    struct Oddity: CustomTestStringConvertible {
        let testDescription: String
        let message: [UInt8]
        let expected: String?

        init(_ what: String, _ message: [UInt8], _ expected: String?) {
            (testDescription, self.message, self.expected) = (what, message, expected)
        }
    }

    static let name = "db.service.etcd"
    static let plain = query(name, "A")
    static let header = Array(plain[..<12])

    /// The cases of RFC 8906, section 8, and more. The expectation is the summary, the flags, and the flags of the OPT record.
    @Test(arguments: [
        Oddity("a fragment", Array(plain[..<11]), nil),
        Oddity("a response", query(name, "A", flags: 0x8000), nil),
        Oddity("RD, CD, AD and Z", query(name, "A", flags: 0x0170), "NOERROR A 10.0.1.1 / 8510"),
        Oddity("another opcode", query(name, "A", flags: 0x2800), "NOTIMP / a804"),
        Oddity("another opcode alone", [0, 0, 0x78, 0, 0, 0, 0, 0, 0, 0, 0, 0], "NOTIMP / f804"),
        Oddity("no question", [UInt8](repeating: 0, count: 12), "FORMERR / 8001"),
        Oddity("half a question", Array(plain.dropLast()), "FORMERR / 8001"),
        Oddity("bytes behind the end", plain + [0], "FORMERR / 8001"),
        Oddity("a pointer to itself", header + [0xC0, 12, 0, 1, 0, 1], "FORMERR / 8001"),
        Oddity("a long name", query(String(repeating: "a.", count: 128), "A"), "FORMERR / 8001"),
        Oddity("another class", query(name, "TXT", class: 3), "REFUSED / 8005"),
        Oddity("another zone", query("example.org", "A", records: [opt()]), "REFUSED EDE 20 / 8005 / 0"),
        Oddity("the zone's bytes in a label", query("x\u{7}service.etcd", "A"), "REFUSED / 8005"),
        Oddity("EDNS", query(name, "A", records: [opt(size: 0)]), "NOERROR A 10.0.1.1 / 8400 / 0"),
        Oddity("EDNS 1", query(name, "A", records: [opt(version: 1)]), "BADVERS / 8000 / 0"),
        Oddity(
            "DO and unknown flags", query(name, "A", records: [opt(flags: 0x8040)]), "NOERROR A 10.0.1.1 / 8400 / 8000"),
        Oddity(
            "an option", query(name, "A", records: [opt(options: [0, 100, 0, 1, 7])]), "NOERROR A 10.0.1.1 / 8400 / 0"),
        Oddity("half an option", query(name, "A", records: [opt(options: [0, 100, 0, 2, 7])]), "FORMERR / 8001 / 0"),
        Oddity("two OPT records", query(name, "A", records: [opt(), opt()]), "FORMERR / 8001 / 0"),
    ])
    func oddQueries(_ oddity: Oddity) throws {
        let shown = try directory.respond(oddity.message).map(Reply.init).map { reply in
            ([reply.summary] + [reply.flags, reply.extensions?.flags].compactMap { $0.map { String($0, radix: 16) } })
                .joined(separator: " / ")
        }
        #expect(shown == oddity.expected)
    }

    @Test(arguments: [
        // Instances, type, the client's size or TCP; then the answers, whether they are truncated, and the additional records.
        (29, "A", 0, "29 false 0"), (30, "A", 0, "29 true 0"), (40, "A", 4_096, "40 false 0"),
        (101, "A", 4_096, "25 false 0"),
        (100, "SRV", 0, "10 true 0"), (101, "SRV", 0, "10 false 2"),
        (100, "A", -1, "100 false 0"), (9, "SRV", 0, "9 false 5"), (11, "SRV", 0, "10 true 0"),
        (500, "SRV", -1, "500 false 500"), (1_500, "SRV", -1, "1438 false 0"),
    ])
    func whatDoesNotFit(count: Int, type: String, size: Int, expected: String) throws {
        let pairs = (0..<count).map {
            ("/services/web/\(10_000 + $0)", #"{"address":"10.0.\#($0 >> 8).\#($0 & 255):80"}"#)
        }
        let reply = try Directory(Dictionary(uniqueKeysWithValues: pairs))
            .ask("web.service.etcd", type, size: size > 0 ? size : nil, over: size < 0 ? .tcp : .udp)
        #expect("\(reply.answers.count) \(reply.isTruncated) \(reply.sections[2].count)" == expected)
        #expect(reply.bytes.count <= (size < 0 ? 65_535 : min(max(size, 512), 1_232)))
    }

    /// Whatever comes in, what goes out is a whole response of a legal size, which would itself get none.
    @Test func fuzzedQueries() throws {
        var random = SplitMix64(seed: 1035)
        let names = [
            "web", "_web._tcp", "inside", "ip-10-0-0-1", "ip-fd00-0-0-0-0-0-0-1", String(repeating: "a.", count: 120),
        ]
        let records = [
            [], [opt()], [opt(options: [0, 10, 0, 2, 1, 2])], [[0xC0, 12, 0, 1, 0, 1, 0, 0, 0, 0, 0, 1, 9], opt()],
        ]
        var codes: Set<Int> = []
        for _ in 0..<20_000 {
            var message = query(
                names.randomElement(using: &random)! + ".service.etcd",
                ["A", "SRV", "ANY"].randomElement(using: &random)!,
                records: records.randomElement(using: &random)!)
            for _ in 0...Int.random(in: 0...2, using: &random) {
                let place = Int.random(in: 0..<message.count, using: &random)
                let byte = [0, 1, 41, 63, 64, 0xC0, 0xFF, UInt8.random(in: 0...255, using: &random)].randomElement(
                    using: &random)!
                switch Int.random(in: 0..<8, using: &random) {
                case 0: message.removeLast(message.count - place - 1)
                case 1: message.insert(byte, at: place)
                case 2: message.insert(contentsOf: message[place...], at: place)
                default: message[place] = byte
                }
            }
            guard let bytes = directory.respond(message) else {
                try #require(message.count < 12 || message[2] >= 0x80, "\(message)")
                continue
            }
            let reply = try Reply(bytes)
            codes.insert(reply.code)
            let isSound = bytes.starts(with: message[..<2]) && bytes.count <= (reply.extensions == nil ? 512 : 1_232)
            try #require(isSound && directory.respond(bytes) == nil, "\(message)")
        }
        #expect(codes == [0, 1, 3, 4, 5, 16])
    }
}
