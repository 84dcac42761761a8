import EtcdCommandLine
import EtcdInspection
import EtcdReports
import EtcdUsage

/// `etcdctl du`: what fills the store.
enum DiskUsage {
    private static let history = Flag(
        "history", nil, false,
        "whether to measure history (default: unless upstream etcd must replay over \(Inspector.usualReplayLimit) revisions)"
    )

    static let command = Command(
        cluster: "du", "[prefix]", "Shows the keys, live bytes and history bytes of each prefix",
        flags: UsageOptions.flags + [history.definition]
    ) { invocation in
        guard invocation.arguments.count <= 1 else {
            throw CommandFailure(.badArguments, "du command takes one prefix at most")
        }
        let connection = try await Connection(invocation)
        let options = try UsageOptions(
            invocation, prefix: invocation.arguments.first ?? "", form: connection.output.form.rawValue)
        _ = try await connection.readable(under: options.prefix)
        var inspector = connection.inspector
        if invocation[history] { inspector.replayLimit = .max }
        let wantsHistory = invocation[history] || !invocation.has(history)
        var progress = ProgressLine { "\($0) keys" }
        defer { progress.finish() }
        let report = try await inspector.largest(
            under: options.prefix, depth: options.grouping.depth, count: options.count,
            detail: wantsHistory ? .history : .liveBytes, separator: options.grouping.separator, by: options.measure
        ) { progress.update($0, of: nil) }
        progress.finish()
        options.show(report)
        if wantsHistory, !report.hasHistory {
            complain(
                "warning: history is left out, since upstream etcd would have to replay over \(inspector.replayLimit) "
                    + "revisions, which slows its writes, or has not confirmed that it sent all; "
                    + "use --history as a user who may read all keys, or etcdutl du on a snapshot")
        }
    }.with {
        $0.details = """
            Shows the keys, live bytes and history bytes of each prefix, largest first.

            \(UsageOptions.details)

            swift-etcd answers from its index. Upstream etcd has to send all values, and to replay its history.
            """
    }
}
