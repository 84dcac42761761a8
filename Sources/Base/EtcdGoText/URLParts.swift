/// The parts of a URL that names a server.
package enum URLParts {
    /// The scheme in lower case, and the path with its leading slash.
    package static func split(_ text: String) -> (scheme: String, authority: String, path: String)? {
        let scheme = text.utf8.prefix { $0 != UInt8(ascii: ":") }
        guard text.utf8.dropFirst(scheme.count).starts(with: "://".utf8) else { return nil }
        let rest = text.utf8.dropFirst(scheme.count + 3)
        let authority = rest.prefix { $0 != UInt8(ascii: "/") }
        return (
            String(decoding: scheme, as: UTF8.self).lowercased(), String(decoding: authority, as: UTF8.self),
            String(decoding: rest.dropFirst(authority.count), as: UTF8.self)
        )
    }

    /// The host is in lower case, and without the brackets of an IPv6 address. Nil if `authority` is malformed.
    package static func hostAndPort(_ authority: Substring, defaultPort: Int) -> (host: String, port: Int)? {
        var (host, port) = (authority, defaultPort)
        if !authority.hasSuffix("]"), let colon = authority.lastIndex(of: ":") {
            guard let number = UInt16(authority[colon...].dropFirst()), number > 0 else { return nil }
            (host, port) = (authority[..<colon], Int(number))
        }
        let isBracketed = host.first == "[" && host.last == "]"
        if isBracketed { host = host.dropFirst().dropLast() }
        return isName(host, besides: isBracketed ? ":." : ".-_") ? (host.lowercased(), port) : nil
    }

    package static func authority(_ host: String, _ port: Int) -> String {
        host.contains(":") ? "[\(host)]:\(port)" : "\(host):\(port)"
    }

    /// Whether `text` is not empty, and has only ASCII letters, digits and the characters of `besides`.
    package static func isName(_ text: some StringProtocol, besides: String) -> Bool {
        !text.isEmpty && text.allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || besides.contains($0)) }
    }

    /// Nil if an escape is malformed or the result is not UTF-8.
    package static func unescaped(_ text: String, plusIsSpace: Bool = false) -> String? {
        var (rest, bytes) = (Array(text.utf8)[...], [UInt8]())
        while let byte = rest.popFirst() {
            if byte == UInt8(ascii: "%") {
                guard let high = rest.popFirst().flatMap(Digits.hexadecimalValue),
                    let low = rest.popFirst().flatMap(Digits.hexadecimalValue)
                else { return nil }
                bytes.append(UInt8(high << 4 | low))
            } else {
                bytes.append(plusIsSpace && byte == UInt8(ascii: "+") ? UInt8(ascii: " ") : byte)
            }
        }
        return String(validating: bytes, as: UTF8.self)
    }

    /// A query or a form, in the canonical order of a signature.
    package static func query(_ items: [String: String]) -> String {
        let escaped = items.map { (URLText.escaped($0.key.utf8), URLText.escaped($0.value.utf8)) }
        return escaped.sorted { $0 < $1 }.map { "\($0)=\($1)" }.joined(separator: "&")
    }
}
