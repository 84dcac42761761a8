import EtcdCommandLine
import EtcdMessages

/// `etcdctl compaction`.
enum Compaction {
    private static let physical = Flag(
        "physical", nil, false, "wait until the compacted revisions are removed from the database")

    static let command = Command(
        cluster: "compaction", "[options] <revision>", "Compacts the store, discarding history before a revision",
        flags: [physical.definition]
    ) { invocation in
        guard invocation.arguments.count == 1 else {
            throw CommandFailure(.badArguments, "compaction command needs 1 argument")
        }
        let revision = try Numbers.decimal(invocation.arguments[0], code: .error)
        let connection = try await Connection(invocation)
        _ = try await connection.call(.compact) {
            CompactionRequest(revision: revision, physical: invocation[physical]).encode(into: &$0)
        }
        StandardOutput.write("compacted revision \(revision)\n")
    }
}
