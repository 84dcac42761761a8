import EtcdClient
import EtcdCommandLine
import EtcdInspection
import EtcdReports
import EtcdUsage

/// The busiest prefixes and users of one interval of `etcdctl top`.
struct Busiest {
    private let inspectors: [String: Inspector]
    private let cluster: Inspector
    private let grouping: Grouping
    private var sample = ActivitySample()
    /// Whether members counted the prefixes. Otherwise a watch did, which sees neither reads nor users.
    private var isFromMembers = true
    /// Whether some member does not count: upstream etcd, or any for a user without the root role. Nil until they were asked.
    private var needsWatch: Bool?
    private var seconds = 1.0

    init(_ connection: Connection, _ endpoints: [String], depth: Int) throws {
        inspectors = Dictionary(try endpoints.map { ($0, Inspector(try connection.only($0).etcd)) }) { first, _ in first
        }
        (cluster, grouping) = (connection.inspector, Grouping(under: [], depth: depth))
    }

    /// Counts at `endpoints` for the time of `interval`. It may return earlier if there is nothing to count with.
    mutating func measure(at endpoints: [String], during interval: Duration) async {
        let members = endpoints.compactMap { inspectors[$0] }
        // An empty sample tells at once whether the members count.
        if needsWatch == nil { needsWatch = await Self.samples(members, .zero, grouping).isRefused }
        let watched = needsWatch == true ? cluster : nil
        let grouping = grouping
        async let writes = try? watched?.writes(during: interval, by: grouping)
        let (sum, isRefused) = await Self.samples(members, interval, grouping)
        (sample, needsWatch) = (sum, isRefused)
        (isFromMembers, seconds) = (watched == nil, max(interval.inSeconds, 0.001))
        if !isFromMembers { sample.prefixes = await writes ?? ActivityTally() }
    }

    /// The sum over the members that respond. The table of members shows those that do not.
    private static func samples(
        _ members: [Inspector], _ time: Duration, _ grouping: Grouping
    ) async -> (sum: ActivitySample, isRefused: Bool) {
        await withTaskGroup(of: ActivitySample?.self) { group in
            for member in members {
                group.addTask {
                    do {
                        return try await member.activity(during: time, by: grouping, timeout: timeout)
                    } catch {
                        return EtcdError.permissionDenied ~= error ? nil : ActivitySample()
                    }
                }
            }
            return await group.reduce(into: (sum: ActivitySample(), isRefused: false)) { all, sample in
                guard let sample else { return all.isRefused = true }
                all.sum.prefixes.add(sample.prefixes)
                all.sum.users.add(sample.users)
            }
        }
    }

    /// How much longer than the interval a member may take. A dead one delays each refresh by this.
    private static let timeout = Duration.seconds(1)

    func text(rows count: Int) -> String {
        func table(_ tally: ActivityTally, _ name: String, hasReads: Bool) -> String {
            let rows = tally.busiest(count).map { name, activity in
                [
                    hasReads ? rate(activity.reads) : "-", rate(activity.writes),
                    NumberText.size(Int(min(Double(activity.writtenBytes) / seconds, 1e18))), KeyText.shown(name),
                ]
            }
            return rows.isEmpty ? "" : "\n" + KeyText.columns(["reads/s", "writes/s", "written/s", name], rows)
        }
        return table(sample.prefixes, "prefix", hasReads: isFromMembers) + table(sample.users, "user", hasReads: true)
    }

    private func rate(_ count: Int) -> String {
        let rate = Double(count) / seconds
        return NumberText.fixed(rate, digits: rate < 10 && count > 0 ? 1 : 0)
    }
}
