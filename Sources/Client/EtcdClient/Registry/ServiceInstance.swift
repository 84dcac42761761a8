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
    }
}
