import EtcdCommandLine
import EtcdMessages

/// `etcdctl compaction`.
enum Compaction {
    private static let physical = Flag(
        "physical", nil, false, "wait until the space of what is forgotten can be used again")

    static let command = Command(
        cluster: "compaction", "[options] <revision>", "Forgets what keys were before a revision",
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
