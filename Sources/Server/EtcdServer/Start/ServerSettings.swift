import EtcdBudget
import EtcdConfiguration
import EtcdDataDirectory
import EtcdMetrics
import EtcdPeerTransport
import EtcdRPC
import EtcdSnapshotTransfer
import EtcdSockets
import NIOCore

extension Server.Configuration {
    /// What gRPC may add to a request, beyond its own limit (etcd's grpcOverheadBytes).
    private static let grpcOverheadBytes = 512 * 1024
    /// How often a client may ping when the flag says zero, which leaves it to grpc-go.
    private static let standardPingInterval = TimeAmount.minutes(5)

    /// The limits and intervals from a member's flags. What they do under load is noted in `ledger`.
    init(_ configuration: MemberConfiguration, ledger: LoadLedger = LoadLedger()) {
        self.init()
        limit(by: configuration.memoryBudget, LoadPolicy(rules: configuration.loadRules, ledger: ledger))
        maximumConnections = DescriptorBudget.ofProcess.clients
        connections = .ofProcess
        overloadRefusal = Status(.tooManyRequests)
        // A cancelled call costs no more than another, and its memory counts until the member has done with it.
        limitsClientResets = false
        maximumMessageSize = configuration.maxRequestBytes + Self.grpcOverheadBytes
        // In JSON, bytes take a third more, and there is some text around them.
        maximumHTTPBody = 2 * maximumMessageSize
        let grpc = configuration.grpc
        // etcd's default means no limit, and so does zero.
        let streams = grpc.maximumConcurrentStreams
        maximumConcurrentStreams = streams != .max && streams != 0 ? streams : Self.unlimitedStreams
        measuresLinks = true
        startsWideBesideHTTPS = true
        minimumPingInterval =
            grpc.keepaliveMinimumMilliseconds > 0
            ? .milliseconds(grpc.keepaliveMinimumMilliseconds) : Self.standardPingInterval
        // As in etcd, either at zero leaves both at their defaults.
        if grpc.keepaliveIntervalMilliseconds > 0 && grpc.keepaliveTimeoutMilliseconds > 0 {
            keepaliveInterval = .milliseconds(grpc.keepaliveIntervalMilliseconds)
            keepaliveTimeout = .milliseconds(grpc.keepaliveTimeoutMilliseconds)
        }
    }
}

extension PeerTransport.Settings {
    /// These settings with the peer connection flags applied.
    func following(_ configuration: MemberConfiguration, compression: ChunkCompression? = nil) -> Self {
        var settings = self
        settings.compression = compression
        settings.limit(by: configuration.memoryBudget, configuration.loadRules)
        settings.checkDatabase = { [disk = snapshots.disk] in try SentDatabase.check($0, index: $1, on: disk) }
        settings.connectionLimit = DescriptorBudget.ofProcess.peers
        settings.readTimeout = configuration.peerTimeouts.readMilliseconds
        settings.writeTimeout = configuration.peerTimeouts.writeMilliseconds
        if configuration.features.isOn("SetMemberLocalAddr") { settings.localAddress = configuration.localAddress }
        return settings
    }
}
