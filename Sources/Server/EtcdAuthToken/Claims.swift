import EtcdGoText
import FoundationEssentials

/// What a token says about its user (RFC 7519), read as Go's library does: times are numbers, 0 counts as not given,
/// and `null` makes the token invalid.
struct Claims: Sendable {
    let user: String
    let revision: UInt64
    /// When the token becomes valid and when it expires, in seconds since 1970. As in etcd, a token without an expiry
    /// time never expires.
    private let start: Double?
    private let end: Double?

    /// The claims among `members`; nil when one is missing or of another type.
    init?(_ members: JSONMembers) {
        guard let user = members.text("username"), let revision = members.number("revision"),
            revision >= 0, revision < 0x1p64
        else { return nil }
        self.user = user
        self.revision = UInt64(revision)
        do {
            start = try Self.time(members, "nbf")
            end = try Self.time(members, "exp")
        } catch {
            return nil
        }
    }

    private struct NoTime: Error {}

    private static func time(_ members: JSONMembers, _ name: String) throws(NoTime) -> Double? {
        guard members.has(name) else { return nil }
        guard let seconds = members.number(name) else { throw NoTime() }
        return seconds == 0 ? nil : seconds
    }

    /// Whether the token is valid at `now`.
    func count(at now: Int64) -> Bool {
        let now = Double(now)
        return start.map { now >= $0 } ?? true && end.map { now < $0 } ?? true
    }
}

/// The members of a JSON object. If a name occurs twice, the last member counts, as RFC 7519 requires of parsers that
/// do not refuse this. `JSONDecoder` takes the first, and would see another user than Go's members do.
struct JSONMembers {
    private var values: [String: [UInt8]] = [:]

    private struct Anything: Decodable {
        init(from decoder: any Decoder) throws {}
    }

    /// The object in `bytes`; nil if they are not an object.
    init?(_ bytes: [UInt8]) {
        // `JSONTokens` does not check the grammar of the values that it skips.
        guard (try? JSONDecoder().decode(Anything.self, from: Data(bytes))) != nil else { return nil }
        var tokens = JSONTokens(bytes)
        do {
            try tokens.expect("{")
            while try !tokens.take("}") {
                guard let name = Self.decode(String.self, try tokens.undecodedValue()) else { return nil }
                try tokens.expect(":")
                values[name] = try tokens.undecodedValue()
                _ = try tokens.take(",")
            }
        } catch {
            return nil
        }
    }

    /// Whether there is a member `name`, of whatever type.
    func has(_ name: String) -> Bool { values[name] != nil }

    func text(_ name: String) -> String? { values[name].flatMap { Self.decode(String.self, $0) } }

    func number(_ name: String) -> Double? { values[name].flatMap { Self.decode(Double.self, $0) } }

    private static func decode<Value: Decodable>(_ type: Value.Type, _ json: [UInt8]) -> Value? {
        try? JSONDecoder().decode(type, from: Data(json))
    }
}
