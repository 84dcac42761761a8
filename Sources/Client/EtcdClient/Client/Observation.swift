internal import EtcdMessages
internal import Metrics
internal import Tracing

/// A client's instrumentation: a counter and a timer for each method, and a span for each call. Without a metrics or
/// tracing backend, both cost next to nothing.
final class Observation: Sendable {
    private struct Instruments {
        let seconds: Metrics.Timer
        let failures: Counter

        init(_ method: String, _ factory: any MetricsFactory) {
            let dimensions = [("method", method)]
            seconds = Metrics.Timer(label: "etcd_client_call_duration", dimensions: dimensions, factory: factory)
            failures = Counter(label: "etcd_client_failed_calls_total", dimensions: dimensions, factory: factory)
        }
    }

    private let instruments: [EtcdMethod: Instruments]
    private let isMeasured: Bool
    private let tracer: (any Tracer)?

    /// Reports to `metrics`, which must be chosen before the client is created, and to `tracer`, or else to the global
    /// tracer at the time of each call.
    init(metrics: any MetricsFactory = MetricsSystem.factory, tracer: (any Tracer)? = nil) {
        self.tracer = tracer
        isMeasured = !(metrics is NOOPMetricsHandler)
        let methods = isMeasured ? EtcdMethod.allCases : []
        instruments = Dictionary(uniqueKeysWithValues: methods.map { ($0, Instruments(Self.name($0), metrics)) })
    }

    /// The method without its package: `KV/Put`.
    private static func name(_ method: EtcdMethod) -> String {
        String(method.path.drop { $0 != "." }.dropFirst())
    }

    func observing<Result>(_ method: EtcdMethod, _ call: () async throws -> Result) async throws -> Result {
        let tracer = tracer ?? InstrumentationSystem.tracer
        guard isMeasured || !(tracer is NoOpTracer) else { return try await call() }
        let instruments = instruments[method]
        let began = ContinuousClock.now
        defer { instruments?.seconds.record(duration: ContinuousClock.now - began) }
        do {
            return try await tracer.withSpan("etcd \(Self.name(method))", ofKind: .client) { span in
                span.attributes["rpc.system"] = "grpc"
                span.attributes["rpc.method"] = method.path
                return try await call()
            }
        } catch {
            instruments?.failures.increment()
            throw error
        }
    }
}
