extension Etcd {
    /// One running instance of a service, as others find it.
    public struct ServiceInstance: Hashable, Sendable, Identifiable {
        /// The service.
        public var service: String
        /// The instance's unique ID; its address by default.
        public var id: String
        /// Its address, such as `10.0.0.7:8080`.
        public var address: String
        public var version: String
        /// Anything else that clients should know.
        public var metadata: [String: String]
        /// Its share of the requests, compared with the others'.
        public var weight: Double
        /// How busy it is, in any measure that all instances share.
        public var load: Double
        /// Whether it accepts requests.
        public var isHealthy: Bool
        /// Words by which clients select some of a service's instances, such as `canary`.
        public var tags: [String] = []

        /// An instance of `service` at `address`.
        public init(
            _ service: String, id: String? = nil, address: String, version: String = "",
            metadata: [String: String] = [:],
            weight: Double = 1, load: Double = 0, isHealthy: Bool = true
        ) {
            self.service = service
            self.id = id ?? address
            self.address = address
            self.version = version
            self.metadata = metadata
            self.weight = weight
            self.load = load
            self.isHealthy = isHealthy
        }

        /// An instance with tags.
        public init(
            _ service: String, id: String? = nil, address: String, tags: [String], version: String = "",
            metadata: [String: String] = [:], weight: Double = 1
        ) {
            self.init(service, id: id, address: address, version: version, metadata: metadata, weight: weight)
            self.tags = tags
        }

        /// Whether `text` has the characters of a host name. With a number as its last label it is a mistyped address (RFC 1123, 2.1).
        package static func isHostName(_ text: String) -> Bool {
            let digits = UInt8(ascii: "0")...UInt8(ascii: "9")
            return text.utf8.allSatisfy {
                (0x61...0x7A).contains($0 | 0x20) || digits.contains($0) || "-._".utf8.contains($0)
            } && text.utf8.split(separator: UInt8(ascii: ".")).last?.allSatisfy(digits.contains) == false
        }

        /// The parts of `host:port`, `[host]:port` or a host alone, also inside a URL; nil if the address is none of them.
        package var hostAndPort: (host: String, port: UInt16?)? {
            var rest = address[...]
            if let slash = rest.firstIndex(of: "/") {
                guard rest[..<slash].last == ":", rest[slash...].hasPrefix("//") else { return nil }
                rest = rest[slash...].dropFirst(2).prefix { $0 != "/" }
            }
            var port: UInt16?
            let isBare = rest.first != "[" && rest.utf8.count { $0 == UInt8(ascii: ":") } > 1
            if !isBare, rest.last != "]", let colon = rest.lastIndex(of: ":") {
                port = UInt16(rest[colon...].dropFirst())
                guard port != nil else { return nil }
                rest = rest[..<colon]
            }
            if rest.first == "[", rest.last == "]" { rest = rest.dropFirst().dropLast() }
            return rest.isEmpty ? nil : (String(rest), port)
        }
    }
}
