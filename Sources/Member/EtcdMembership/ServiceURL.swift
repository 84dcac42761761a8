/// A URL at which a member listens or is reached: a scheme, a host and a port, or a socket's path.
package struct ServiceURL: Equatable, Hashable, Sendable {
    /// What is wrong with a URL, in words for the person who wrote it.
    package struct Invalid: Error, Equatable, CustomStringConvertible {
        package var description: String
    }

    /// The schemes that etcd knows.
    package enum Scheme: String, Sendable {
        case http, https, unix, unixs
    }

    package var scheme: Scheme
    /// The host's name or address, without the brackets of an IPv6 address; for a socket its path.
    package var host: String
    /// The TCP port; zero for a socket.
    package var port: Int

    /// Reads `scheme://host:port`, or `unix:` and a path. Errors are in the words of Go and etcd.
    package init(parsing text: String) throws(Invalid) {
        let (scheme, behind) = try Self.scheme(of: text)
        self.scheme = scheme
        let isRooted = behind.hasPrefix("//")
        let rest = isRooted ? behind.dropFirst(2) : behind
        if scheme == .unix || scheme == .unixs {
            guard !rest.isEmpty else { throw Invalid(description: "URL \"\(text)\" names no socket") }
            host = String(rest)
            port = 0
            return
        }
        let authority = rest.prefix { $0 != "/" && $0 != "?" && $0 != "#" }
        if let space = authority.first(where: { $0 == " " || $0 == "\"" || $0 == "<" || $0 == ">" }) {
            throw Invalid(description: "parse \"\(text)\": invalid character \"\(space)\" in host name")
        }
        let isBracketed = authority.hasPrefix("[")
        guard isRooted, let mark = authority.lastIndex(of: ":"), !authority[mark...].contains("]"),
            isBracketed || authority.firstIndex(of: ":") == mark
        else {
            throw Invalid(description: "URL address does not have the form \"host:port\": \(text)")
        }
        let digits = authority[authority.index(after: mark)...]
        guard digits.utf8.allSatisfy({ $0 >= 0x30 && $0 <= 0x39 }) else {
            throw Invalid(description: "parse \"\(text)\": invalid port \":\(digits)\" after host")
        }
        guard authority.count == rest.count else {
            throw Invalid(description: "URL must not contain a path: \(text)")
        }
        guard let number = Int(digits), (0...65535).contains(number) else {
            throw Invalid(description: "URL \"\(text)\" has no port from 0 to 65535")
        }
        host = String(isBracketed ? authority[..<mark].dropFirst().dropLast() : authority[..<mark])
        // The zone of a link-local address is escaped in a URL (RFC 6874).
        if isBracketed, let mark = host.firstIndex(of: "%"), host[mark...].hasPrefix("%25") {
            host = host[...mark] + String(host[mark...].dropFirst(3))
        }
        port = number
    }

    /// The scheme of a URL, and what follows its colon.
    private static func scheme(of text: String) throws(Invalid) -> (scheme: Scheme, rest: Substring) {
        let unknown = Invalid(description: "URL scheme must be http, https, unix, or unixs: \(text)")
        guard let colon = text.firstIndex(of: ":") else { throw unknown }
        let name = text[..<colon]
        if name.isEmpty { throw Invalid(description: "parse \"\(text)\": missing protocol scheme") }
        guard name.first?.isLetter == true else {
            if name.contains("/") { throw unknown }
            throw Invalid(description: "parse \"\(text)\": first path segment in URL cannot contain colon")
        }
        guard let scheme = Scheme(rawValue: name.lowercased()) else { throw unknown }
        return (scheme, text[text.index(after: colon)...])
    }

    /// The URL as text.
    package var text: String {
        switch scheme {
        case .unix, .unixs: "\(scheme.rawValue)://\(host)"
        case .http, .https: "\(scheme.rawValue)://\(authority)"
        }
    }

    /// Host and port as they are written in the URL.
    package var authority: String {
        switch scheme {
        case .unix, .unixs: host
        case .http, .https:
            host.contains(":") ? "[\(host.split(separator: "%").joined(separator: "%25"))]:\(port)" : "\(host):\(port)"
        }
    }
}
