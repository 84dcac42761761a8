import EtcdClient
import EtcdTLS
import NIOCore

/// The settings from the flags of `etcd grpc-proxy start`.
struct ProxySettings: Sendable {
    /// Where clients connect.
    var listen: (host: String, port: Int)
    /// An additional address for metrics, if any.
    var monitoring: MonitoringAddress?
    /// The listener's TLS settings; nil for plaintext.
    var tls: TLSSettings?
    /// How members are reached.
    var client: Etcd.Configuration
    var limits = PassedCalls.Limits()
    /// The address that member lists show; if empty, they show the members.
    var advertised = ""
    /// The key prefix under which proxies register, and the registration's TTL.
    var registration: (prefix: String, duration: Duration)?
    var namespace = ""
    /// The key prefix for the leasing cache's ownership records.
    var leasingPrefix = ""
    var isOrdered = false
    var logsCalls = false
    var servesProfiles = false
    var maximumStreams: UInt32?
    /// Keepalive between clients and the proxy.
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
