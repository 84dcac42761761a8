import EtcdBackend
import EtcdCommandLine
import EtcdDisk
import EtcdGoText

/// `etcdutl defrag`.
enum Defragment {
    static let directory = Flag("data-dir", nil, "", "data directory of a stopped member")

    static let command = Command(
        "defrag", "", "Defragments a stopped member's database, returning free space to the file system",
        flags: [directory.definition.required]
    ) { invocation in
        let directory = invocation[directory]
        do {
            let path = DatabaseAccess.path(in: directory)
            let backend = try DatabaseAccess.openBackend(path, invocation)
            defer { backend.close() }
            let before = backend.fileSize
            let began = ContinuousClock.now
            let defragmentation = backend.beginDefragmentation()
            var progress = ProgressLine { NumberText.size($0) }
            defer { progress.finish() }
            while try defragmentation.step() == .copying {
                progress.update(defragmentation.copiedBytes, of: backend.sizeInUse)
            }
            backend.finishDefragmentation(defragmentation)
            progress.finish()
            complain(
                "finished defragmenting directory \(directory): \(NumberText.size(before)) became "
                    + "\(NumberText.size(backend.fileSize)) in \(GoDuration.text(.now - began))")
        } catch {
            throw CommandFailure(.error, "Failed to defragment etcd data[\(directory)] (\(error))")
        }
    }
}
