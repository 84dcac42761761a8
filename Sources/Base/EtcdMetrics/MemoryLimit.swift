import Glibc

/// The bytes that this process may use, with its page cache: the machine's memory, or less in a container.
package enum MemoryLimit {
    package static let ofProcess = min(
        sysconf(Int32(_SC_PHYS_PAGES)) * sysconf(Int32(_SC_PAGESIZE)), ofCgroup(lines: ProcessMetrics.lines) ?? .max)

    /// The lowest limit of its cgroup and those above it, of version 1 or 2. A container may see its own as the root.
    package static func ofCgroup(lines: (_ path: String) -> [String]) -> Int? {
        lines("/proc/self/cgroup").flatMap { line -> [Int] in
            let fields = line.split(separator: ":", maxSplits: 2, omittingEmptySubsequences: false)
            guard fields.count == 3, fields[1].isEmpty || fields[1] == "memory" else { return [] }
            let root: Substring = fields[1].isEmpty ? "/sys/fs/cgroup" : "/sys/fs/cgroup/memory"
            let file: Substring = fields[1].isEmpty ? "memory.max" : "memory.limit_in_bytes"
            let folders = [root] + fields[2].split(separator: "/")
            return folders.indices.compactMap {
                lines((folders[...$0] + [file]).joined(separator: "/")).first.flatMap { Int($0) }
            }
        }.min()
    }
}
