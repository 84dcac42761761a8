/// The metrics of the v2 proxy: `etcd_proxy_…`, and those of its process.
package final class ProxyV2Metrics: Sendable {
    package let registry = Registry()
    package let requests: Family<Counter>
    package let handled: Family<Counter>
    package let dropped: Family<Counter>
    package let duration: Family<Histogram>
    private let process: ProcessMetrics

    package init() {
        requests = registry.counters("etcd_proxy_requests_total", "Requests to forward, by method.", labels: ["method"])
        handled = registry.counters(
            "etcd_proxy_handled_total", "Requests that a member has responded to.", labels: ["code", "method"])
        dropped = registry.counters(
            "etcd_proxy_dropped_total", "Failures to forward a request.", labels: ["method", "proxying_error"])
        duration = registry.histograms(
            "etcd_proxy_handling_duration_seconds", "The time until a member's response began.", labels: ["method"],
            bounds: Buckets.exponential(0.0005, 2, 13))
        process = ProcessMetrics(registry)
    }
}
