public import Logging
public import NIOCore

extension Etcd {
    /// How a client reaches its cluster.
    ///
    ///     var configuration = Etcd.Configuration(endpoints: try Endpoint.list("https://one:2379,https://two:2379"))
    ///     configuration.tls = Etcd.TLS(trusting: .file("ca.pem"))
    ///     configuration.credentials = Etcd.Credentials(user: "root", password: password)
    ///     let etcd = try Etcd(configuration)
    public struct Configuration: Sendable {
        /// The members to talk to. Requests go to all of them in turn.
        public var endpoints: [Endpoint]
        /// Settings for encrypted connections. An endpoint `https://…` needs none if the system trusts its certificate.
        public var tls: TLS?
        /// The user to log in as.
        public var credentials: Credentials?
        /// A token to show instead of logging in, such as a JSON Web Token that was made elsewhere.
        public var token: String?
        /// Gives a token that was made elsewhere: before the first call, and whenever a member has refused the last one. It goes
        /// before ``credentials``. What it throws, the calls that wait for it throw.
        public var tokenSource: (@Sendable () async throws -> String)?
        /// How long a call may take, with all its retries, unless the call says otherwise. `nil` waits for ever.
        public var timeout: Duration? = .seconds(5)
        /// How long one attempt to connect may take, with the name's lookup and the handshakes of TLS and HTTP/2. Zero is no limit.
        public var connectTimeout: Duration = .seconds(5)
        /// After how long a silent connection with calls or watches gets a keepalive ping; never if zero. etcd's members close
        /// connections that ping more often than every five seconds, and the interval is then doubled.
        public var keepaliveInterval: Duration = .seconds(10)
        /// How long the answer to a ping may take before the connection is closed.
        public var keepaliveTimeout: Duration = .seconds(5)
        /// Whether connections without calls are pinged, too.
        package var keepsIdleConnectionsAlive = false
        /// Whether members that have lost their leader end watches and renewals, so that the client moves them to a member that
        /// has one. For other calls there is ``Etcd/requiringLeader()``.
        public var requiresLeader = true
        /// How often the endpoints are replaced by the cluster's list of members; never if `nil`.
        public var synchronizationInterval: Duration?
        /// How many bytes of events one watch may keep for a consumer that falls behind. Beyond it, the watch pauses on the
        /// server, and later goes on where it was.
        public var watchBufferBytes = 16 << 20
        /// Where connections and retries are reported.
        public var logger = Logger(label: "etcd.client")
        /// The thread that the client's connections live on; one of the threads that all of SwiftNIO shares, unless you set it.
        public var eventLoop: (any EventLoop)?

        /// Called on the event loop when the last copy of the client is gone.
        package var ended: (@Sendable () -> Void)?
        /// What the client has in place of the network and the clock.
        package var surroundings: (any Surroundings)?

        /// Settings for a cluster with these members.
        public init(endpoints: [Endpoint]) {
            self.endpoints = endpoints
        }

        var canRenewToken: Bool { credentials != nil || tokenSource != nil }

        func isSecure(_ endpoint: Endpoint) -> Bool { endpoint.isSecure ?? (tls != nil) }
    }
}

extension Etcd {
    /// A user of etcd with the password.
    public struct Credentials: Hashable, Sendable {
        public var user: String
        public var password: String

        public init(user: String, password: String) {
            self.user = user
            self.password = password
        }
    }
}
