import EtcdCommandLine

/// The flags that say which part of a backup is meant.
package enum BackupOptions {
    package static let kept = Flag("kept", nil, "", "name of a moment that `etcdutl backup keep` has kept")
    private static let timeline = Flag(
        "timeline", nil, 0, "timeline of a backup, as `etcdutl backup list` numbers them")
    private static let line = Flag("line", nil, 0, "the same as --timeline")

    package static let ofTimeline = [timeline.definition, line.definition]
    package static let all = ofTimeline + [kept.definition]

    package static func timeline(in invocation: Invocation) throws(CommandFailure) -> Int? {
        let given = Set([timeline, line].filter { invocation.has($0) }.map { invocation[$0] })
        guard given.count <= 1 else { throw CommandFailure(.badArguments, "--line is --timeline; give one of them") }
        return given.first
    }
}
