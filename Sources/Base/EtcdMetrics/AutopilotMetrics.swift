/// The autopilot and the failure tolerance, which etcd does not have.
package final class AutopilotMetrics: Sendable {
    package let failureTolerance: Gauge
    /// By the action.
    package let actions: Family<Counter>
    package let failedDefragmentations: Counter
    /// By the reason.
    package let blocked: Family<Gauge>

    init(_ registry: Registry) {
        failureTolerance = registry.gauge(
            "swift_etcd_failure_tolerance",
            "How many more voting members may fail before the quorum is lost, by this member's connections.")
        actions = registry.counters(
            "swift_etcd_autopilot_actions_total", "The total number of actions of the autopilot on this member.",
            labels: ["action"])
        failedDefragmentations = registry.counter(
            "swift_etcd_autopilot_defragmentation_failures_total",
            "The total number of the autopilot's defragmentations of this member that failed.")
        blocked = registry.gauges(
            "swift_etcd_autopilot_blocked", "1 for the reason why the leader's autopilot leaves something undone.",
            labels: ["reason"])
        // Prometheus sees no increase in a series that appears with its first event.
        for action in ["compact", "throttle", "defragment", "disarm", "promote"] { _ = actions[action] }
        for reason in ["retention", "unhealthy", "unmanaged", "full"] { _ = blocked[reason] }
    }
}
