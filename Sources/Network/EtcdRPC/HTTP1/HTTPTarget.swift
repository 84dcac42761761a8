import EtcdGoText

/// The target in a request's first line: a path and a query, preceded by a scheme and a host in requests to proxies.
struct HTTPTarget {
    /// The path and, after `?`, the query.
    let text: String
    /// The percent-decoded path; nil if an escape is malformed.
    let path: String?
    /// The host, if the target names one. It then takes precedence over the header field.
    let authority: String?

    init(_ target: String) {
        var text = target
        var authority: String?
        for scheme in ["http://", "https://"] where target.lowercased().hasPrefix(scheme) {
            let rest = target.dropFirst(scheme.count)
            let host = rest.prefix { $0 != "/" && $0 != "?" }
            authority = String(host)
            text = String(rest.dropFirst(host.count))
            if !text.hasPrefix("/") { text = "/" + text }
        }
        self.text = text
        self.authority = authority
        path = Self.decoded(text.utf8.prefix { $0 != UInt8(ascii: "?") })
    }

    private static func decoded(_ path: Substring.UTF8View) -> String? {
        guard path.contains(UInt8(ascii: "%")) else { return String(Substring(path)) }
        var bytes: [UInt8] = []
        var rest = path
        while let byte = rest.popFirst() {
            guard byte == UInt8(ascii: "%") else {
                bytes.append(byte)
                continue
            }
            guard let high = rest.popFirst().flatMap(Digits.hexadecimalValue),
                let low = rest.popFirst().flatMap(Digits.hexadecimalValue)
            else { return nil }
            bytes.append(UInt8(high << 4 | low))
        }
        return String(decoding: bytes, as: UTF8.self)
    }
}
