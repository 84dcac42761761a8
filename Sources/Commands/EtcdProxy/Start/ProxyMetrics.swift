import EtcdMessages
import EtcdMetrics
import EtcdRPC
import Logging

/// The proxy's metrics, under etcd's names.
final class ProxyMetrics: Sendable {
    let registry: Registry
    /// Upstream watches saved by coalescing.
    let sharedWatches: Gauge
    /// Events that the cluster did not have to send.
    let sharedEvents: Counter
    let cachedResponses: Gauge
    let cacheHits: Gauge
    let cacheMisses: Gauge
    private let calls: CallMetrics
    private let process: ProcessMetrics

    init(_ registry: Registry) {
        self.registry = registry
        calls = CallMetrics(registry, extensive: false)
        process = ProcessMetrics(registry)
        let name = "etcd_grpc_proxy_"
        sharedWatches = registry.gauge(
            name + "watchers_coalescing_total", "Total number of current watchers coalescing")
        sharedEvents = registry.counter(name + "events_coalescing_total", "Total number of events coalescing")
        cachedResponses = registry.gauge(name + "cache_keys_total", "Total number of keys/ranges cached")
        cacheHits = registry.gauge(name + "cache_hits_total", "Total number of cache hits")
        cacheMisses = registry.gauge(name + "cache_misses_total", "Total number of cache misses")
    }

    /// Counts the calls of the method at `path`, and logs each if `log` is set.
    func observer(of path: String, _ log: Logger?) -> any CallObserver {
        let type = EtcdMethod.metricType(of: path)
        return CallCount(calls.method(path, type: type, codes: Status.Code.allCases.map(\.name)), log)
    }
}

private final class CallCount: CallObserver {
    private let method: CallMetrics.Method
    private let log: Logger?

    init(_ method: CallMetrics.Method, _ log: Logger?) {
        self.method = method
        self.log = log
    }

    func started(_ metadata: Metadata, peer: String) -> (any CallTrace)? {
        method.started.add()
        return nil
    }

    func received(bytes: Int) { method.received.add() }
    func sent(bytes: Int) { method.sent.add() }

    func finished(_ call: CallSummary) {
        method.handled[call.code.rawValue].add()
        log?.info(
            "finished call",
            metadata: [
                "grpc.method": .string(call.path), "peer.address": .string(call.peer),
                "grpc.code": .string(call.code.name),
                "grpc.request.bytes": .stringConvertible(call.traffic.bytesReceived),
                "grpc.response.bytes": .stringConvertible(call.traffic.bytesSent),
                "grpc.time_ms": .stringConvertible(call.duration.nanoseconds / 1_000_000),
            ])
    }
}
