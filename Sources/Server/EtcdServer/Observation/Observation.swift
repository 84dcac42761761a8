import EtcdConfiguration
import EtcdDataDirectory
import EtcdEventLoops
import EtcdMemberCore
import EtcdMetrics
import EtcdTracing
import Logging

/// A member's metrics, its traces, and the log lines about slow requests.
///
/// This folder contains what measures calls, reads and applied entries. The metrics themselves are in `EtcdMetrics`.
struct Observation: Sendable {
    let metrics: MemberMetrics
    let slow: SlowRequests
    let reads: ReadObservation
    /// Nil when calls are not traced.
    let tracer: Tracer?

    /// What `configuration` asks for.
    init(_ configuration: MemberConfiguration, logger: Logger) {
        metrics = MemberMetrics(extensive: configuration.monitoring.isExtensive)
        metrics.show(configuration.memoryBudget)
        slow = SlowRequests(
            applyLimit: configuration.monitoring.slowApplyNanoseconds,
            callLimit: configuration.monitoring.slowCallNanoseconds,
            metrics: metrics, logger: logger)
        reads = ReadObservation(metrics, slow)
        tracer =
            configuration.tracing.isEnabled
            ? Tracer(samplesPerMillion: configuration.tracing.samplesPerMillion) {
                UInt64.random(in: .min ... .max)
            } : nil
        for feature in configuration.features.all {
            metrics.server.features[feature.name, feature.stage].set(feature.isOn)
        }
    }

    /// Sends the spans of traced calls as `configuration` says; nil when there are none.
    ///
    /// The exporter stays off the event loops that serve clients. A batch takes several turns of its loop, and in each turn a busy
    /// one ends more spans than a batch holds.
    func exporter(_ settings: TracingSettings, logger: Logger) -> SpanExporter? {
        guard let tracer else { return nil }
        let exporter = SpanExporter(
            tracer, address: settings.address, serviceName: settings.serviceName, instanceID: settings.instanceID,
            group: SharedThreads.eventLoops
        ) { reason in
            logger.warning(
                "failed to send spans to the collector",
                metadata: ["address": .string(settings.address), "error": .string(reason)])
        }
        guard let exporter else {
            // etcd starts with any address, and only fails to send.
            logger.warning("no spans are sent: --distributed-tracing-address \(settings.address) is not host:port")
            return nil
        }
        metrics.registry.observed(
            "swift_etcd_spans_sent_total", "Total number of spans that the collector accepted.", .counter
        ) { Double(exporter.sentCount) }
        metrics.registry.observed(
            "swift_etcd_spans_dropped_total",
            "Total number of spans dropped because the collector did not accept them.", .counter
        ) { Double(tracer.dropped) }
        return exporter
    }
}
