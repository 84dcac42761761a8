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
        /// Why it is not healthy: what its check last said, or `draining`. Only ``ServiceRegistry/allInstances(of:)`` has such instances.
        public package(set) var checkOutput = ""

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

        /// Enough for an error message, and little to store for each instance when all fail at once.
        static let maximumOutput = 1 << 10

        /// A service's name or a tag as the commands compare it: without ASCII's letter case, like DNS (RFC 4343).
        package static func folded(_ name: String) -> String {
            let capitals = UInt8(ascii: "A")...UInt8(ascii: "Z")
            guard name.utf8.contains(where: capitals.contains) else { return name }
            return String(decoding: name.utf8.map { capitals.contains($0) ? $0 | 0x20 : $0 }, as: UTF8.self)
        }

        /// Whether `tags` has all that are `wanted`, in any letter case.
        package static func tags(_ tags: [String], include wanted: [String]) -> Bool {
            wanted.allSatisfy { tags.lazy.map(folded).contains(folded($0)) }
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
