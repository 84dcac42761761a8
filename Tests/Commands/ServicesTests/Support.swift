import EtcdClient
import EtcdDNS
import Testing

@testable import EtcdServices

let layouts: [Etcd.RegistryLayout] = [.standard, .skyDNS()]
let zone = Zone(domain: DNSName("service.etcd")!, ttl: 5)

extension Directory {
    /// A directory whose clusters have got these keys since their first listing; nil for one that has had none.
    init(_ primary: [String: String]?, fallback: [String: String]?? = .none) {
        self.init(layouts: layouts, hasFallback: fallback != .none, maximumKeys: 100_000)
        for (origin, pairs) in [(Origin.primary, primary), (.fallback, fallback ?? nil)] {
            guard let pairs else { continue }
            for listed in [[:], pairs] { for layout in layouts.indices { list(listed, from: origin, layout: layout) } }
        }
    }

    mutating func list(_ pairs: [String: String], from origin: Origin, layout: Int) {
        let own = pairs.filter { $0.key.hasPrefix(layouts[layout].root) }.sorted { $0.key < $1.key }
        let page = own.map { Etcd.KeyValue(key: Etcd.Bytes($0.key), value: Etcd.Bytes($0.value)) }
        let step = Step(.page(page, isFirst: true, isLast: true, revision: 1), in: layouts[layout])
        _ = take(step, from: origin, layout: layout)
    }

    func respond(_ message: [UInt8], over transport: DNSResponse.Transport = .udp, turn: UInt64 = 0) -> [UInt8]? {
        message.withUnsafeBytes(DNSQuery.init).map {
            zone.respond(to: $0, over: transport, from: self, turn: turn).finish()
        }
    }

    func ask(
        _ name: String, _ type: String, size: Int? = nil, over transport: DNSResponse.Transport = .udp, turn: UInt64 = 0
    ) throws -> Reply {
        let message = query(name, type, records: size.map { [opt(size: $0)] } ?? [])
        return try Reply(try #require(respond(message, over: transport, turn: turn)))
    }

    func get(_ target: String) throws -> (status: Int, body: String) {
        var document: Document
        do { document = Document(try Route(target), from: self) } catch { document = Document(error) }
        var bytes: [UInt8] = []
        while let chunk = document.next() { bytes += chunk }
        return (document.status, String(decoding: bytes.dropLast(), as: UTF8.self))
    }
}

let types = [
    "A": 1, "NS": 2, "CNAME": 5, "SOA": 6, "TXT": 16, "AAAA": 28, "SRV": 33, "OPT": 41, "AXFR": 252, "ANY": 255,
]

func two(_ number: Int) -> [UInt8] { [UInt8(number >> 8), UInt8(number & 255)] }

func query(_ name: String, _ type: String, flags: Int = 0, class kind: Int = 1, records: [[UInt8]] = []) -> [UInt8] {
    let labels = name.split(separator: ".").flatMap { [UInt8($0.utf8.count)] + $0.utf8 }
    let header = [0x1234, flags, 1, 0, 0, records.count].flatMap(two)
    return [header, labels, [0], two(types[type]!), two(kind), records.flatMap { $0 }].flatMap { $0 }
}

func opt(size: Int = 1_232, version: Int = 0, flags: Int = 0, options: [UInt8] = []) -> [UInt8] {
    [0] + [41, size, version, flags, options.count].flatMap(two) + options
}

/// A response, read strictly and without the product's code.
struct Reply {
    struct Broken: Error {}

    let bytes: [UInt8]
    private var place = 0
    var flags = 0
    var code = 0
    var questions: [String] = []
    var sections: [[String]] = [[], [], []]
    var extensions: (flags: Int, remark: Int?)?

    var answers: [String] { sections[0] }
    var isTruncated: Bool { flags & 0x200 != 0 }

    /// The code, the data of the answers, and what else matters.
    var summary: String {
        let name = DNSCode(rawValue: UInt16(code))?.name ?? "?"
        let data = answers.map { $0.split(separator: " ", maxSplits: 2)[2] }.joined(separator: ", ")
        let remark = extensions?.remark.map { "EDE \($0)" } ?? ""
        return [name, data, sections[1].isEmpty ? "" : "+SOA", remark].filter { !$0.isEmpty }.joined(separator: " ")
    }

    init(_ bytes: [UInt8]) throws {
        self.bytes = bytes
        _ = try number(2)
        flags = try number(2)
        code = flags & 15
        let counts = try (0..<4).map { _ in try number(2) }
        for _ in 0..<counts[0] {
            questions.append(try name())
            _ = try number(4)
        }
        for section in 0..<3 { for _ in 0..<counts[section + 1] { try record(in: section) } }
        guard place == bytes.count else { throw Broken() }
    }

    private mutating func record(in section: Int) throws {
        let (owner, type, _, ttl, length) = (try name(), try number(2), try number(2), try number(4), try number(2))
        let end = place + length
        let data: String
        switch type {
        case 1: data = try (0..<4).map { _ in "\(try number(1))" }.joined(separator: ".")
        case 28: data = try (0..<8).map { _ in String(try number(2), radix: 16) }.joined(separator: ":")
        case 2, 5: data = try name()
        case 33: data = "\(try number(2)) \(try number(2)) \(try number(2)) \(try name(mayPoint: false))"
        case 6: data = try ([name(), name()] + (0..<5).map { _ in "\(try number(4))" }).joined(separator: " ")
        case 41 where extensions == nil && section == 2:
            code |= (ttl >> 24) << 4
            extensions = (ttl & 0xFF_FFFF, length == 0 ? nil : try number(6) & 0xFFFF)
            guard place == end else { throw Broken() }
            return
        default: throw Broken()
        }
        guard place == end else { throw Broken() }
        sections[section].append("\(owner) \(ttl) \(types.first { $0.value == type }!.key) \(data)")
    }

    private mutating func number(_ count: Int) throws -> Int {
        guard place + count <= bytes.count else { throw Broken() }
        defer { place += count }
        return bytes[place..<place + count].reduce(0) { $0 << 8 | Int($1) }
    }

    private mutating func name(mayPoint: Bool = true) throws -> String {
        let start = place
        let length = try number(1)
        if length == 0 { return "" }
        if length >= 0xC0 {
            let target = (length & 0x3F) << 8 | (try number(1))
            guard mayPoint, target < start else { throw Broken() }
            place = target
            defer { place = start + 2 }
            return try name()
        }
        guard length < 64, place + length <= bytes.count else { throw Broken() }
        place += length
        return String(decoding: bytes[place - length..<place], as: UTF8.self) + "." + (try name(mayPoint: mayPoint))
    }
}

extension Entry {
    init(_ pair: Etcd.KeyValue, in layout: Etcd.RegistryLayout) {
        var shared = Shared()
        self.init(pair, in: layout, sharing: &shared)
    }
}
