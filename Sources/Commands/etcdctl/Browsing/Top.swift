import EtcdClient
import EtcdCommandLine

/// `etcdctl top`: a live table of the members' activity.
enum Top {
    private static let interval = Flag("interval", nil, Duration.seconds(2), "time between refreshes")
    private static let rounds = Flag("count", "n", 0, "exit after this many refreshes; 0 means never")
    private static let names = Flag(
        "busiest", nil, 5, "how many of the busiest prefixes and users to show; 0 counts none")
    private static let depth = Flag("depth", nil, 2, "how many levels of a key make its prefix")

    static let command = Command(
        cluster: "top", "", "Shows live tables of the members, and of the busiest prefixes and users",
        flags: [
            interval.definition, rounds.definition, names.definition, depth.definition, Endpoints.cluster.definition,
        ]
    ) { invocation in
        guard invocation[depth] >= 1 else { throw CommandFailure(.badArguments, "--depth must be at least 1") }
        let connection = try await Connection(invocation)
        let endpoints = try await connection.eachEndpoint(ofCluster: invocation[Endpoints.cluster])
        _ = try await untilInterrupted { _ in
            var before: [String: Moment] = [:]
            var round = 0
            var busiest = try Busiest(connection, endpoints, depth: invocation[depth])
            while invocation[rounds] == 0 || round < invocation[rounds] {
                if round > 0 {
                    let end = ContinuousClock.now + invocation[interval]
                    if invocation[names] > 0 {
                        await busiest.measure(at: onePerMember(before), during: invocation[interval])
                    }
                    try await Task.sleep(until: end)
                }
                round += 1
                let now = try await moments(connection, endpoints)
                // A terminal is cleared first. A file gets one table after the other, and scripts find the members' last.
                if StandardOutput.isTerminal { StandardOutput.control("\u{1B}[H\u{1B}[2J") }
                let (members, counts) = (table(now, before).drawn, busiest.text(rows: invocation[names]))
                StandardOutput.write(StandardOutput.isTerminal ? members + counts : counts + members)
                StandardOutput.flush()
                before = now
            }
        }
    }

    /// One sample of a member's status.
    struct Moment: Sendable {
        var time = ContinuousClock.now
        var status: Etcd.MemberStatus?
        var name = ""
        /// How long a linearizable read took.
        var latency = Duration.zero
        var failure = ""
    }

    /// A member with several URLs would count each operation for each. All, if the user may not ask for a status.
    private static func onePerMember(_ moments: [String: Moment]) -> [String] {
        let members = moments.compactMap { endpoint, moment in moment.status.map { ($0.header.memberID, endpoint) } }
        return members.isEmpty ? Array(moments.keys) : Array(Dictionary(members, uniquingKeysWith: min).values)
    }

    private static func moments(_ connection: Connection, _ endpoints: [String]) async throws -> [String: Moment] {
        let members = try await connection.etcd.cluster.members(linearizable: false)
        let names = Dictionary(uniqueKeysWithValues: members.map { ($0.id, $0.name) })
        return try await withThrowingTaskGroup(of: (String, Moment).self) { group in
            for endpoint in endpoints {
                let only = try connection.only(endpoint)
                group.addTask {
                    var moment = Moment()
                    do {
                        let status = try await only.etcd.maintenance.status(of: only.configuration.endpoints[0])
                        moment.status = status
                        moment.name = Words.shown(names[status.header.memberID] ?? "")
                        let began = ContinuousClock.now
                        _ = try await only.etcd.get("health")
                        moment.latency = .now - began
                    } catch {
                        moment.failure = CommandFailure(error).description
                    }
                    moment.time = .now
                    return (endpoint, moment)
                }
            }
            return try await group.reduce(into: [:]) { $0[$1.0] = $1.1 }
        }
    }

    static func table(_ now: [String: Moment], _ before: [String: Moment]) -> Table {
        let headings = ["member", "endpoint", "role", "writes/s", "entries/s", "read ms", "size", "in use", "revision"]
        return Table(
            headings,
            now.sorted { ($0.value.name, $0.key) < ($1.value.name, $1.key) }.map { endpoint, moment in
                guard let status = moment.status else {
                    return [moment.name, endpoint, "unreachable"] + [String](repeating: "", count: headings.count - 3)
                }
                func rate(_ number: (Etcd.MemberStatus) -> Int) -> String {
                    guard let earlier = before[endpoint], let old = earlier.status else { return "" }
                    let seconds = (moment.time - earlier.time).inSeconds
                    return NumberText.fixed(Double(number(status) - number(old)) / max(seconds, 0.001), digits: 0)
                }
                return [
                    moment.name, endpoint, status.isLeader ? "leader" : status.isLearner ? "learner" : "follower",
                    rate(\.header.revision), rate { Int(clamping: $0.raftAppliedIndex) },
                    NumberText.fixed(moment.latency.inSeconds * 1_000, digits: 2), NumberText.size(status.databaseSize),
                    NumberText.size(status.databaseSizeInUse), "\(status.header.revision)",
                ]
            })
    }
}
