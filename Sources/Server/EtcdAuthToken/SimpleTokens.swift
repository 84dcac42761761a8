import EtcdAuth
import Synchronization

/// The tokens of etcd's provider `simple`: random texts that a log entry makes valid on all members at once. Each
/// member forgets a token that has not been used there for a while.
///
/// A token is 16 random letters, a dot, and an index: that of the login's log entry for members of 3.4, and the one
/// before it for later ones. Any thread may look one up. Time is given with each call, in milliseconds of one clock.
package final class SimpleTokens: TokenKeeper {
    /// etcd's `--auth-token-ttl`: 300 seconds without use.
    package static let defaultTTL: Int64 = 300_000
    /// Beyond this many tokens some are dropped: about 40 MB.
    package static let defaultLimit = 200_000
    /// The random letters of a token.
    static let prefixLength = 16

    private struct Entry {
        var user: String
        var end: Int64
    }

    private let ttl: Int64
    private let limit: Int
    private let tokens = Mutex<[String: Entry]>([:])

    /// Tokens that last for `ttl` milliseconds after each use, at most `limit` of them.
    package init(ttl: Int64 = SimpleTokens.defaultTTL, limit: Int = SimpleTokens.defaultLimit) {
        self.ttl = ttl
        self.limit = limit
    }

    /// How many tokens there are, including expired ones that have not been removed yet.
    package var count: Int { tokens.withLock { $0.count } }

    /// The random part of a new token.
    package static func prefix(using generator: inout some RandomNumberGenerator) -> String {
        let letters = Array("abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ".utf8)
        let chosen = (0..<prefixLength).map { _ in letters[Int.random(in: 0..<letters.count, using: &generator)] }
        return String(decoding: chosen, as: UTF8.self)
    }

    /// The index in the text of a token; nil if it is not a token.
    package static func index(of token: String) -> UInt64? {
        let parts = token.utf8.split(separator: UInt8(ascii: "."), omittingEmptySubsequences: false)
        guard parts.count == 2, parts[0].count == prefixLength, parts[0].allSatisfy(isLetter), !parts[1].isEmpty,
            parts[1].allSatisfy({ (0x30...0x39).contains($0) })
        else { return nil }
        return UInt64(String(decoding: parts[1], as: UTF8.self))
    }

    /// The form in which this member has a token from a member with an older patch release. The index in such a token
    /// is higher by one.
    private static func withEarlierIndex(_ token: String) -> String? {
        guard let index = index(of: token), index > 0 else { return nil }
        return "\(token.prefix(prefixLength)).\(index - 1)"
    }

    private static func isLetter(_ byte: UInt8) -> Bool { (0x61...0x7a).contains(byte | 0x20) }

    /// The user of `token`. This use extends the token's life.
    package func user(of token: String, now: Int64) -> String? {
        tokens.withLock { tokens in
            var token = token
            if tokens[token] == nil, let earlier = Self.withEarlierIndex(token) { token = earlier }
            guard let entry = tokens[token] else { return nil }
            guard now < entry.end else {
                tokens[token] = nil
                return nil
            }
            tokens[token]?.end = now + ttl
            return entry.user
        }
    }

    package func assign(_ token: String, user: String, now: Int64) {
        tokens.withLock { tokens in
            if tokens.count >= limit { Self.shrink(&tokens, to: limit - limit / 4, now: now) }
            tokens[token] = Entry(user: user, end: now + ttl)
        }
    }

    package func invalidate(user: String) {
        // Compared by bytes, because two Unicode spellings of one name are two users.
        let name = Array(user.utf8)
        tokens.withLock { tokens in tokens = tokens.filter { !$0.value.user.utf8.elementsEqual(name) } }
    }

    package func invalidateAll() {
        tokens.withLock { $0.removeAll() }
    }

    /// Drops the tokens that have expired.
    package func purge(now: Int64) {
        tokens.withLock { tokens in
            if tokens.contains(where: { $0.value.end <= now }) { tokens = tokens.filter { $0.value.end > now } }
        }
    }

    /// Leaves `count` tokens. The users with the most tokens lose theirs first, so that one user's logins do not end
    /// the tokens of others. Of one user's tokens, those that would expire first are removed.
    private static func shrink(_ tokens: inout [String: Entry], to count: Int, now: Int64) {
        tokens = tokens.filter { $0.value.end > now }
        guard tokens.count > count else { return }
        let byUser = Dictionary(grouping: tokens) { $0.value.user }
        var room = count
        var users = byUser.count
        for held in byUser.values.sorted(by: { $0.count < $1.count }) {
            let share = min(held.count, room / users)
            room -= share
            users -= 1
            guard held.count > share else { continue }
            for (token, _) in held.sorted(by: { $0.value.end < $1.value.end }).prefix(held.count - share) {
                tokens[token] = nil
            }
        }
    }
}
