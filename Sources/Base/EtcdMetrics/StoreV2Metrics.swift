import Synchronization

/// The v2 API and its store. These metrics change only while the API is switched on: `etcd_http_…` and
/// `etcd_debugging_store_…`.
package final class StoreV2Metrics: Sendable {
    /// Requests for keys, except watches, by method; `QGET` is a read that goes through the log.
    package let received: Family<Counter>
    /// Those requests that failed, by method and HTTP status.
    package let failed: Family<Counter>
    /// The time of those that succeeded, by method.
    package let durations: Family<Histogram>
    /// Reads of this member's clients, by `get` and `getRecursive`.
    package let reads: Family<Counter>
    package let watchRequests: Counter
    private let store = Mutex(Store())

    /// What the store itself counts.
    package struct Store: Sendable {
        /// Requests to change something, by the names of their actions.
        package var changes: [(action: String, count: UInt64)] = []
        package var expirations: UInt64 = 0
        package var watchers = 0

        /// Nothing yet.
        package init() {}
    }

    init(_ registry: Registry) {
        received = registry.counters(
            "etcd_http_received_total", "Counter of requests received into the system (successfully parsed and authd).",
            labels: ["method"])
        failed = registry.counters(
            "etcd_http_failed_total",
            "Counter of handle failures of requests (non-watches), by method (GET/PUT etc.) and code (400, 500 etc.).",
            labels: ["method", "code"])
        durations = registry.histograms(
            "etcd_http_successful_duration_seconds",
            "Bucketed histogram of processing time (s) of successfully handled requests (non-watches), by method "
                + "(GET/PUT etc.).", labels: ["method"], bounds: Buckets.exponential(0.0005, 2, 13))
        let name = "etcd_debugging_store_"
        reads = registry.counters(
            name + "reads_total", "Total number of reads action by (get/getRecursive), local to this member.",
            labels: ["action"])
        watchRequests = registry.counter(
            name + "watch_requests_total", "Total number of incoming watch requests (new or reestablished).")
        registry.observed(
            name + "writes_total", "Total number of writes (e.g. set/compareAndDelete) seen by this member.", .counter,
            labels: ["action"]
        ) { [self] in store.withLock { $0.changes.map { ([$0.action], Double($0.count)) } } }
        registry.observed(name + "expires_total", "Total number of expired keys.", .counter) { [self] in
            store.withLock { Double($0.expirations) }
        }
        registry.observed(name + "watchers", "Count of currently active watchers.") { [self] in
            store.withLock { Double($0.watchers) }
        }
    }

    /// Takes over what the store counts now.
    package func note(_ now: Store) { store.withLock { $0 = now } }

    /// A request that is in progress.
    package struct Request: Sendable {
        fileprivate let metrics: StoreV2Metrics
        fileprivate let method: String
        /// In nanoseconds of the monotonic clock.
        fileprivate let start: Int64

        /// The request was answered at `end`; `failure` is the HTTP status if that was an error.
        package func ended(at end: Int64, failure: Int?) {
            if let failure {
                metrics.failed[method, "\(failure)"].add()
            } else {
                metrics.durations[method].observe(nanoseconds: end - start)
            }
        }
    }

    /// Counts a request that begins at `start`, in nanoseconds of the monotonic clock.
    package func begin(_ method: String, at start: Int64) -> Request {
        received[method].add()
        return Request(metrics: self, method: method, start: start)
    }
}
