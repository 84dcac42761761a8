import CEtcdProfiler
import EtcdDisk
import Glibc

/// Samples the stacks of the process's threads while they use the processor. There may be one at a time.
final class ProcessorProfile {
    /// Go's hundred samples a second.
    private static let periodNanoseconds = 10_000_000
    /// How often the samples are collected, and new threads are looked for.
    private static let roundMicroseconds: UInt32 = 100_000
    /// The different stacks that are kept: some 30 MiB at worst, and ten times what a busy member shows in a minute.
    private static let stackLimit = 50_000

    private struct Stack: Hashable {
        var thread: String
        var addresses: [UInt]
    }

    private var threads: [Int32: (timer: Int32, name: String)] = [:]
    private var periods: [Stack: Int64] = [:]
    private var lost: UInt64 = 0

    /// Blocks for `seconds`, or until the profile is no longer wanted.
    static func take(seconds: Int, isWanted: () -> Bool) throws(ProfileFailure) -> Profile {
        guard etcd_sampler_install() else { throw ProfileFailure(text: "the program uses SIGPROF for something else") }
        // What was on its way when the last profile ended.
        ProcessorProfile().drain()
        let sampler = ProcessorProfile()
        defer { sampler.unfollow(Array(sampler.threads.keys)) }
        let start = ContinuousClock.now
        while ContinuousClock.now - start < .seconds(seconds), isWanted() {
            try sampler.followThreads()
            usleep(roundMicroseconds)
            sampler.drain()
        }
        let (whole, attoseconds) = (ContinuousClock.now - start).components
        let time = Profile.Measure(name: "cpu", unit: "nanoseconds")
        let period = Int64(periodNanoseconds)
        var profile = Profile(measures: [.init(name: "samples", unit: "count"), time], period: (time, period))
        profile.durationNanoseconds = whole * 1_000_000_000 + attoseconds / 1_000_000_000
        profile.samples = sampler.periods.map {
            .init(addresses: $0.addresses, values: [$1, $1 * period], thread: $0.thread)
        }
        if sampler.lost > 0 { profile.comments = ["\(sampler.lost) samples were dropped for lack of room"] }
        return profile
    }

    private func followThreads() throws(ProfileFailure) {
        let present: Set<Int32>
        do {
            present = Set(try POSIXDisk().list("/proc/self/task").compactMap { Int32($0) })
        } catch {
            throw ProfileFailure(text: "cannot list the threads: \(error)")
        }
        unfollow(threads.keys.filter { !present.contains($0) })
        for thread in present where threads[thread] == nil {
            let timer = etcd_sampler_follow(thread, Self.periodNanoseconds)
            if timer >= 0 {
                threads[thread] = (timer, Self.name(of: thread))
            } else if errno != EINVAL && errno != ESRCH {
                // Those two mean that the thread has just ended.
                throw ProfileFailure(text: "timer_create: \(String(cString: strerror(errno)))")
            }
        }
    }

    private func unfollow(_ ended: [Int32]) {
        for thread in ended {
            if let timer = threads.removeValue(forKey: thread)?.timer { etcd_sampler_unfollow(timer) }
        }
    }

    private static func name(of thread: Int32) -> String {
        let bytes = (try? POSIXDisk().open("/proc/self/task/\(thread)/comm", .read).read(at: 0, count: 16)) ?? []
        return String(decoding: bytes.prefix { $0 != UInt8(ascii: "\n") }, as: UTF8.self)
    }

    private func drain() {
        let dropped = etcd_sampler_drain(
            { context, thread, periods, addresses, depth in
                guard let context else { return }
                Unmanaged<ProcessorProfile>.fromOpaque(context).takeUnretainedValue()
                    .add(Array(UnsafeBufferPointer(start: addresses, count: Int(depth))), of: thread, times: periods)
            }, Unmanaged.passUnretained(self).toOpaque())
        lost += dropped
    }

    private func add(_ addresses: [UInt], of thread: Int32, times: Int32) {
        let stack = Stack(thread: threads[thread]?.name ?? "", addresses: addresses)
        guard periods.count < Self.stackLimit || periods[stack] != nil else { return lost += UInt64(times) }
        periods[stack, default: 0] += Int64(times)
    }
}
