/// Where the time of a request goes. Requests that pass a stage together are recorded by one observation.
package final class StageMetrics: Sendable {
    /// From the event loop's turn that brought the request until it is proposed to Raft.
    package let queue: Histogram
    /// Until a quorum has it on disk and this member knows.
    package let sync: Histogram
    /// Until it is applied.
    package let apply: Histogram
    /// Until the response is on the client's connection.
    package let reply: Histogram
    /// Of linearizable reads: until the leader is confirmed and what was committed is applied.
    package let readIndex: Histogram

    init(_ registry: Registry) {
        let family = registry.histograms(
            "swift_etcd_request_stage_seconds", "Time that requests of this member's clients spent in each stage.",
            labels: ["stage"], bounds: Buckets.exponential(0.000_05, 2, 18))
        queue = family["queue"]
        sync = family["sync"]
        apply = family["apply"]
        reply = family["reply"]
        readIndex = family["read_index"]
    }
}
