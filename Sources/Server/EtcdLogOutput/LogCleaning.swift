import CEtcdZlib
import EtcdConfiguration
import EtcdThreads
import Glibc
import Synchronization

/// Removes rotated log files that are too many or too old, and compresses the others. This runs on a thread of its own,
/// because compressing a hundred megabytes takes seconds.
enum LogCleaning {
    private static let isRunning = Atomic(false)
    private static let secondsPerDay = 86_400

    /// Starts a cleanup. If an earlier round is still running, the next rotation does what is left.
    static func begin(_ names: RotatedNames, _ rotation: LogRotation, at now: timespec) {
        guard rotation.maximumBackups > 0 || rotation.maximumAgeDays > 0 || rotation.compresses else { return }
        guard !isRunning.exchange(true, ordering: .acquiring) else { return }
        let work = { @Sendable [seconds = now.tv_sec] in
            clean(names, rotation, at: timespec(tv_sec: seconds, tv_nsec: 0))
            isRunning.store(false, ordering: .releasing)
        }
        if !ServiceThread.detach(nil, work) { work() }
    }

    /// Cleans up on the calling thread.
    static func clean(_ names: RotatedNames, _ rotation: LogRotation, at now: timespec) {
        var kept = names.all()
        if rotation.maximumBackups > 0 {
            for name in kept.dropFirst(rotation.maximumBackups) { remove(name, names) }
            kept = Array(kept.prefix(rotation.maximumBackups))
        }
        if rotation.maximumAgeDays > 0 {
            var limit = now
            limit.tv_sec -= rotation.maximumAgeDays * secondsPerDay
            let oldest = LogTime(limit, isLocal: rotation.usesLocalTime).fileText
            for name in kept where (names.time(in: name)?.text ?? "") < oldest { remove(name, names) }
            kept = kept.filter { (names.time(in: $0)?.text ?? "") >= oldest }
        }
        guard rotation.compresses else { return }
        for name in kept where names.time(in: name)?.isCompressed == false {
            let path = "\(names.directory)/\(name)"
            if compress(path, to: path + ".gz") { unlink(path) } else { unlink(path + ".gz") }
        }
    }

    private static func remove(_ name: String, _ names: RotatedNames) {
        unlink("\(names.directory)/\(name)")
    }

    /// Compresses a file with gzip; false when that fails.
    private static func compress(_ source: String, to target: String) -> Bool {
        let input = open(source, O_RDONLY | O_CLOEXEC)
        guard input >= 0 else { return false }
        defer { close(input) }
        let file = open(target, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0o600)
        guard file >= 0 else { return false }
        FileAccess(input)?.give(to: file)
        guard let output = gzdopen(file, "wb") else {
            close(file)
            return false
        }
        var chunk = [UInt8](repeating: 0, count: 256 * 1024)
        while true {
            let count = read(input, &chunk, chunk.count)
            if count == 0 { return gzclose(output) == Z_OK }
            guard count > 0, gzwrite(output, chunk, UInt32(count)) == Int32(count) else {
                gzclose(output)
                return false
            }
        }
    }
}
