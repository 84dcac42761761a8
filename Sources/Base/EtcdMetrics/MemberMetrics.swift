import EtcdBudget

/// The metrics of a member, in groups. Each group registers its metrics when it is made, and ``Registry/text()`` writes
/// all that are registered.
///
/// Begin here: the code that counts gets its group from this object. `Counter`, `Gauge` and `Histogram` are the metrics
/// themselves, and `Family` has those that differ by labels.
package final class MemberMetrics: Sendable {
    package let registry = Registry()
    package let server: ServerMetrics
    package let disk: DiskMetrics
    package let network: NetworkMetrics
    package let store: StoreMetrics
    package let leases: LeaseMetrics
    package let calls: CallMetrics
    package let stages: StageMetrics
    package let storeV2: StoreV2Metrics
    package let process: ProcessMetrics
    package let audit: AuditMetrics
    package let autopilot: AutopilotMetrics
    package let load = LoadLedger { [start = ContinuousClock.now] in ContinuousClock.now - start }
    private let scrapes: ScrapeMetrics

    /// - Parameter extensive: whether the time of each call is noted (etcd's `--metrics=extensive`).
    package init(extensive: Bool = false) {
        server = ServerMetrics(registry)
        disk = DiskMetrics(registry)
        network = NetworkMetrics(registry)
        store = StoreMetrics(registry)
        leases = LeaseMetrics(registry)
        calls = CallMetrics(registry, extensive: extensive)
        stages = StageMetrics(registry)
        storeV2 = StoreV2Metrics(registry)
        process = ProcessMetrics(registry)
        audit = AuditMetrics(registry)
        autopilot = AutopilotMetrics(registry)
        scrapes = ScrapeMetrics(registry)
    }

    /// All metrics as text, for a request over HTTP.
    package func scrape() -> String { scrapes.counting { registry.text() } }
}
