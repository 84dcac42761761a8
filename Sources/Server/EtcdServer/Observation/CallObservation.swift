import EtcdAPI
import EtcdMetrics
import EtcdRPC
import EtcdTracing
import Logging

/// Counts the calls of one method.
final class CallObservation: CallObserver {
    private let method: CallMetrics.Method
    private let network: NetworkMetrics
    private let versions: ClientVersions
    private let slow: SlowRequests
    /// Counts streams that ended other than at their client's request, for the methods for which etcd counts them.
    private let streamFailures: (receiving: Counter, sending: Counter)?
    private let path: String
    private let tracer: Tracer?
    /// A call that takes longer than this, in nanoseconds, is logged. For streams there is no limit.
    private let slowLimit: Int64
    private let audit: Audit?

    typealias Audit = (trail: AuditTrail, authority: Authority)

    init(_ path: String, _ observation: Observation, versions: ClientVersions, audit: Audit?) {
        self.audit = audit
        let type = EtcdMethod.metricType(of: path)
        method = observation.metrics.calls.method(path, type: type, codes: Status.Code.allCases.map(\.name))
        network = observation.metrics.network
        slow = observation.slow
        self.path = path
        let failures = observation.metrics.server.streamFailures
        switch EtcdMethod(path: path) {
        case .watch: streamFailures = (failures["receive", "watch"], failures["send", "watch"])
        case .leaseKeepAlive:
            streamFailures = (failures["receive", "lease-keepalive"], failures["send", "lease-keepalive"])
        default: streamFailures = nil
        }
        tracer = observation.tracer
        slowLimit = type == "unary" ? observation.slow.callLimit : .max
        self.versions = versions
    }

    func started(_ metadata: Metadata, peer: String) -> (any CallTrace)? {
        method.started.add()
        versions.count(metadata)
        guard let tracer, let (context, parent) = tracer.begin(header: metadata.firstBytes("traceparent")) else {
            return nil
        }
        return CallSpan(tracer, context, parent: parent, path: path, peer: peer)
    }

    func received(bytes: Int) {
        method.received.add()
        network.clientBytesReceived.add(bytes)
    }

    func sent(bytes: Int) {
        method.sent.add()
        network.clientBytesSent.add(bytes)
    }

    func refused(_ call: UnaryCall, _ code: Status.Code) {
        if let audit { audit.trail.noteUnheard(call, path, code, audit.authority) }
    }

    func finished(_ call: CallSummary) {
        method.handled[call.code.rawValue].add()
        method.durations?.observe(nanoseconds: call.duration.nanoseconds)
        if call.duration.nanoseconds > slowLimit { slow.noteCall(call) }
        if let streamFailures { note(call.code, streamFailures) }
    }

    /// A request that cannot be decoded is answered with "internal" and counts as a failure to receive. Whatever else
    /// ends a stream counts as a failure to send.
    private func note(_ code: Status.Code, _ failures: (receiving: Counter, sending: Counter)) {
        switch code {
        case .ok, .cancelled: return
        case .internal: failures.receiving.add()
        default: failures.sending.add()
        }
    }

    /// Observes a server for clients: calls go to the metrics, refused connections to the log.
    static func observer(_ observation: Observation, audit: Audit?, _ logger: Logger) -> ServerObserver {
        var observer = ServerObserver()
        observer.connectionRejected = { peer, reason in
            logger.warning(
                "rejected connection on client endpoint",
                metadata: ["remote-addr": .string(peer), "error": .string(reason)])
        }
        let unary = ClientVersions(observation.metrics.server.clientRequests, type: "unary")
        let streams = ClientVersions(observation.metrics.server.clientRequests, type: "stream")
        observer.calls = { path in
            CallObservation(
                path, observation, versions: EtcdMethod.metricType(of: path) == "unary" ? unary : streams, audit: audit)
        }
        return observer
    }
}
