import EtcdGoText

/// What an HTTP request asks for.
struct Route: Equatable, Sendable {
    enum Page: Equatable, Sendable {
        case services
        case service(String)
        case targets
        case health
        case metrics
    }

    struct Refusal: Error, Equatable {
        var status: Int
        var message: String
    }

    /// Below the idle timeout of most proxies and load balancers.
    static let usualWait = Duration.seconds(30)
    /// A client that has vanished without a word holds a connection for this long.
    static let maximumWait = Duration.seconds(600)

    var page: Page
    /// Instances must have all of them.
    var tags: [String] = []
    /// The services whose targets are wanted; all if empty.
    var services: [String] = []
    var includesUnhealthy = false
    /// The response waits while this is its digest.
    var digest: UInt64?
    var wait = usualWait

    init(_ target: String) throws(Refusal) {
        let parts = target.utf8.split(separator: UInt8(ascii: "?"), maxSplits: 1, omittingEmptySubsequences: false)
        let path = try Self.unescaped(parts[0])
        let known: [String]
        let prefix = "/v1/services/"
        switch path {
        case "/v1/services", prefix: (page, known) = (.services, ["digest", "wait"])
        case "/v1/http_sd": (page, known) = (.targets, ["service", "tag", "all"])
        case "/health": (page, known) = (.health, [])
        case "/metrics": (page, known) = (.metrics, [])
        case _ where path.utf8.starts(with: prefix.utf8):
            page = .service(String(decoding: path.utf8.dropFirst(prefix.utf8.count), as: UTF8.self))
            known = ["tag", "all", "digest", "wait"]
        default:
            throw Refusal(
                status: 404, message: "the paths are /v1/services, /v1/services/NAME, /v1/http_sd, /health and /metrics"
            )
        }
        for field in parts.dropFirst().flatMap({ $0.split(separator: UInt8(ascii: "&")) }) where !known.isEmpty {
            let sides = field.map { $0 == UInt8(ascii: "+") ? UInt8(ascii: " ") : $0 }
                .split(separator: UInt8(ascii: "="), maxSplits: 1, omittingEmptySubsequences: false)
            let name = try Self.unescaped(sides[0])
            // A misspelt filter would return too much.
            guard known.contains(name) else {
                throw Refusal(status: 400, message: "the parameters here are \(known.joined(separator: ", "))")
            }
            try set(name, to: try Self.unescaped(sides.count == 2 ? sides[1] : []))
        }
    }

    private mutating func set(_ name: String, to value: String) throws(Refusal) {
        switch name {
        case "tag": tags.append(value)
        case "service": services.append(value)
        case "all":
            guard ["", "true", "false"].contains(value) else {
                throw Refusal(status: 400, message: "all is true or false")
            }
            includesUnhealthy = value != "false"
        case "digest":
            digest = UInt64(value, radix: 16)
            guard digest != nil || value.isEmpty else {
                throw Refusal(status: 400, message: "digest is that of an earlier response")
            }
        default:
            guard let nanoseconds = GoDuration.nanoseconds(value), nanoseconds >= 0 else {
                throw Refusal(status: 400, message: "wait is a duration such as 30s")
            }
            wait = min(.nanoseconds(nanoseconds), Self.maximumWait)
        }
    }

    private static func unescaped(_ text: some Collection<UInt8>) throws(Refusal) -> String {
        var (rest, bytes) = (text[...], [UInt8]())
        while let byte = rest.popFirst() {
            guard byte == UInt8(ascii: "%") else {
                bytes.append(byte)
                continue
            }
            guard let high = rest.popFirst().flatMap(Digits.hexadecimalValue),
                let low = rest.popFirst().flatMap(Digits.hexadecimalValue)
            else { throw Refusal(status: 400, message: "% must be followed by two hexadecimal digits") }
            bytes.append(UInt8(high << 4 | low))
        }
        return String(decoding: bytes, as: UTF8.self)
    }

    /// Whether a long poll has nothing new yet.
    func waits(in directory: borrowing Directory) -> Bool {
        guard let digest else { return false }
        if case .service(let name) = page { return directory.digest(of: name) == digest }
        return directory.digest(of: nil) == digest
    }
}
