import EtcdClient
import EtcdCommandLine
import EtcdInspection
import EtcdReports

/// `etcdctl history`: the versions of a key.
enum History {
    private static let revision = Flag("rev", nil, 0, "newest revision to show; 0 means the latest")
    private static let limit = Flag("limit", nil, 20, "how many versions to show; 0 means all")
    /// Each page may cost upstream etcd a pass over its history.
    private static let maximumPage = 10_000

    static let command = Command(
        cluster: "history", "<key>", "Shows the versions and deletions of a key, newest first",
        flags: [revision.definition, limit.definition] + ObjectStyle.flags
    ) { invocation in
        guard invocation.arguments.count == 1, case let key = RawText.bytes(invocation.arguments[0]), !key.isEmpty
        else {
            throw CommandFailure(.badArguments, "history command needs one key")
        }
        guard invocation[limit] >= 0 else { throw CommandFailure(.badArguments, "--limit cannot be negative") }
        let newest = try invocation.revision(revision)
        let connection = try await Connection(invocation)
        let (inspector, isJSON) = (connection.inspector, try connection.wantsJSON)
        var through = try await inspector.header(for: .key(key), at: newest).revision
        through = newest ?? through
        var left = invocation[limit] == 0 ? Int.max : invocation[limit]
        var oldest: Inspector.Version?
        var hasWarned = false
        while true {
            // One more than is shown tells whether there are more.
            let page = try await inspector.history(of: key, through: through, limit: min(left, maximumPage) + 1)
            if page.isUncertain, !exchange(&hasWarned, with: true) {
                complain(
                    "warning: the member has not confirmed that this is all; older etcd does so only to a user who may "
                        + "read all keys, for up to \(inspector.replayLimit) revisions since its last compaction, "
                        + "and if it is not too busy to serve a watch")
            }
            for version in page.versions {
                guard left > 0 else {
                    return complain("there are older versions: --rev \(version.revision) shows them")
                }
                StandardOutput.write(isJSON ? json(version) : text(version, ObjectStyle(invocation)))
                (left, oldest) = (left - 1, version)
            }
            if let next = page.next {
                through = next
            } else if let compacted = page.compactRevision {
                let isCut = oldest.map { $0.pair?.version != 1 } ?? false
                return complain(
                    "\(isCut ? "older versions were" : "any older history was") compacted at revision \(compacted)")
            } else {
                return
            }
        }
    }.with {
        $0.details = """
            Shows the versions and deletions of a key, newest first, back to the last compaction. With -w json, each is a line.

            The store does not record who wrote a version, or when. swift-etcd's audit log does.
            """
    }

    private static func text(_ version: Inspector.Version, _ style: ObjectStyle) -> String {
        guard let pair = version.pair else { return "revision \(version.revision): deleted\n" }
        let what = pair.version == 1 ? "created" : "version \(pair.version)"
        return "revision \(version.revision): \(what)\(pair.lease.map { " (lease \($0))" } ?? "")\n"
            + ChangeText.lines(of: pair.value, style).map { "  \($0)\n" }.joined()
    }

    private static func json(_ version: Inspector.Version) -> String {
        "{\"revision\":\(version.revision),\(version.pair.map(ChangeText.members) ?? "\"deleted\":true")}\n"
    }
}
