import CEtcdProfiler
import CEtcdShims
import Glibc

/// The memory in use, by the stacks that allocated it, from jemalloc's samples.
package enum HeapProfile {
    private static let variable = "MALLOC_CONF"

    /// Executes the program again in this process, with jemalloc told to sample: it reads its options only before `main`. Returns if
    /// the allocator cannot sample, or has been told whether to. Call it before there is anything to lose.
    package static func restartWithSampling() {
        let given = getenv(variable).map { String(cString: $0) } ?? ""
        guard etcd_heap_can_sample(), !given.split(separator: ",").contains(where: { $0.hasPrefix("prof:") }),
            let path = etcd_executable_path()
        else { return }
        setenv(variable, given.isEmpty ? "prof:true" : "prof:true,\(given)", 1)
        // The new main thread inherits this one's mask, and those of Swift's tasks block SIGTERM.
        var (none, blocked) = (sigset_t(), sigset_t())
        pthread_sigmask(SIG_SETMASK, &none, &blocked)
        execv(path, kernel_arguments())
        pthread_sigmask(SIG_SETMASK, &blocked, nil)
    }

    static func take() throws(ProfileFailure) -> Profile {
        let descriptor = etcd_heap_dump()
        guard descriptor >= 0 else {
            guard errno == ENOENT else {
                throw ProfileFailure(text: "cannot dump the heap's samples: \(String(cString: strerror(errno)))")
            }
            throw ProfileFailure(
                status: 501, text: "the allocator takes no samples: that needs jemalloc, and \(variable)=prof:true")
        }
        defer { close(descriptor) }
        var dump = [UInt8](repeating: 0, count: max(0, Int(lseek(descriptor, 0, SEEK_END))))
        guard pread(descriptor, &dump, dump.count, 0) == dump.count, var profile = profile(ofDump: dump) else {
            throw ProfileFailure(text: "cannot read the heap's samples")
        }
        dropAllocatorFrames(&profile)
        return profile
    }

    /// Reads jemalloc's format: `heap_v2/PERIOD`, and for each stack `@ ADDRESS…` and `t*: OBJECTS: BYTES […]`.
    private static func profile(ofDump dump: [UInt8]) -> Profile? {
        let lines = dump.split(separator: UInt8(ascii: "\n")).map { line in
            line.split { $0 == UInt8(ascii: " ") || $0 == UInt8(ascii: ":") }.map {
                String(decoding: $0, as: UTF8.self)
            }
        }
        guard let head = lines.first?.first, head.hasPrefix("heap_v2/"), let period = Int64(head.dropFirst(8)) else {
            return nil
        }
        var profile = Profile(
            measures: [.init(name: "inuse_objects", unit: "count"), .init(name: "inuse_space", unit: "bytes")],
            period: (.init(name: "space", unit: "bytes"), period))
        for (stack, counts) in zip(lines, lines.dropFirst()) where stack.first == "@" && counts.count > 2 {
            guard let objects = Double(counts[1]), let bytes = Double(counts[2]), objects > 0, bytes > 0 else {
                continue
            }
            // The chance that an allocation of this size is sampled.
            let chance = -expm1(-bytes / objects / Double(period))
            profile.samples.append(
                Profile.Sample(
                    // One byte before a return address is within the call.
                    addresses: stack.dropFirst().compactMap { UInt($0.dropFirst(2), radix: 16).map { $0 &- 1 } },
                    values: [objects, bytes].map { Int64(exactly: ($0 / chance).rounded()) ?? 0 }))
        }
        return profile
    }

    /// Every stack ends in the allocator, so without this all memory would belong to one function of it.
    private static func dropAllocatorFrames(_ profile: inout Profile) {
        let addresses = Set(profile.samples.lazy.flatMap(\.addresses)).sorted()
        let prefixes = [
            "[libjemalloc", "je_", "prof_", "imalloc", "__wrap__Unwind", "malloc", "calloc", "realloc", "do_rallocx",
            "posix_memalign", "aligned_alloc", "_Znwm", "_Znam", "swift_slowAlloc", "swift_allocObject",
            "_swift_allocObject",
        ]
        let inner = Set(
            zip(addresses, Symbol.find(addresses)).filter { _, symbol in
                prefixes.contains { symbol.mangled.hasPrefix($0) }
            }
            .map(\.0))
        for index in profile.samples.indices {
            guard let last = profile.samples[index].addresses.lastIndex(where: inner.contains) else { continue }
            profile.samples[index].addresses.removeFirst(last + 1)
        }
    }
}
