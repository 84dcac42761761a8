import EtcdClient
import EtcdTLS
import NIOCore

/// What the flags of `etcd grpc-proxy start` say.
struct ProxySettings: Sendable {
    /// Where clients connect.
    var listen: (host: String, port: Int)
    /// Where metrics are served besides; nil if only there.
    var monitoring: MonitoringAddress?
    /// The TLS for clients; nil if they need none.
    var tls: TLSSettings?
    /// How members are reached.
    var client: Etcd.Configuration
    var limits = PassedCalls.Limits()
    /// What clients are told to connect to; empty if they see the members themselves.
    var advertised = ""
    /// Under which key proxies note their addresses, and for how long without a sign of life.
    var registration: (prefix: String, duration: Duration)?
    var namespace = ""
    /// Under which keys it is noted who may keep which keys in memory.
    var leasingPrefix = ""
    var isOrdered = false
    var logsCalls = false
    var servesProfiles = false
    var maximumStreams: UInt32?
    /// Signs of life between clients and the proxy.
    var keepalive = Keepalive()

    struct Keepalive: Sendable {
        var minimum = Duration.seconds(5)
        var interval = Duration.seconds(2 * 60 * 60)
        var timeout = Duration.seconds(20)
    }

    struct MonitoringAddress: Sendable {
        var host: String
        var port: Int
        var isSecure: Bool
    }
}

/// Why a proxy cannot start.
struct ProxyFailure: Error, CustomStringConvertible {
    let description: String
    init(_ description: String) { self.description = description }
}
