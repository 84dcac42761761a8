import EtcdClient
import EtcdCommandLine
import EtcdInspection
import EtcdUsage

/// `etcdctl backup`: what of the continuous backup needs the cluster. The rest is `etcdutl backup`.
enum Backup {
    /// Unless `--command-timeout` is set: enough for the largest store on a slow link.
    private static let usualTimeout = Duration.seconds(6 * 3_600)

    static let command = Command("backup", "Controls the continuous backup", commands: [base]).with {
        $0.isAddition = true
    }

    private static let base = Command("base", "", "Saves a base snapshot now") { invocation in
        let connection = try await Connection(invocation)
        guard [.simple, .json].contains(connection.output.form) else { throw connection.output.refusal }
        // A cluster that does not respond fails within the usual timeout.
        _ = try await connection.inspector.readable(.all)
        let timeout = invocation.has(GlobalFlags.commandTimeout) ? try connection.commandTimeout : usualTimeout
        guard let saved = try await connection.inspector.saveBase(timeout: timeout) else {
            throw CommandFailure(
                .error, "this member is upstream etcd or an earlier release; give another as --endpoints")
        }
        StandardOutput.write(
            connection.output.form == .json
                ? "{\"line\":\(saved.timeline),\"revision\":\(saved.revision),\"index\":\(saved.index)}\n"
                : "saved a base snapshot of timeline \(saved.timeline) at revision \(saved.revision) (index \(saved.index))\n"
        )
    }.with {
        $0.argumentCount = 0
        $0.details = """
            Lets one member save a base snapshot at its --backup-url, and waits until that is done. It has every write that was
            acknowledged before, and a restore from it has little to replay. Needs the root role.
            """
    }
}
