import InMemoryTracing
import MetricsTestKit
import Testing

@testable import EtcdClient

@Suite struct ObservationTests {
    @Test func callsAreTimedCountedAndTraced() async throws {
        let (metrics, tracer) = (TestMetrics(), InMemoryTracer())
        let observation = Observation(metrics: metrics, tracer: tracer)
        #expect(try await observation.observing(.put) { 7 } == 7)
        await #expect(throws: EtcdError.noSpace) {
            try await observation.observing(.put) { () async throws in throw EtcdError.noSpace }
        }
        #expect(try metrics.expectTimer("etcd_client_call_duration", [("method", "KV/Put")]).values.count == 2)
        #expect(try metrics.expectCounter("etcd_client_failed_calls_total", [("method", "KV/Put")]).values == [1])
        #expect(tracer.finishedSpans.map(\.operationName) == ["etcd KV/Put", "etcd KV/Put"])
        #expect(tracer.finishedSpans.map(\.errors.count) == [0, 1])
    }
}
