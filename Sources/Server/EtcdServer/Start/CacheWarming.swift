import EtcdDisk
import EtcdMetrics
import EtcdThreads
import Synchronization

/// Reads the database once from beginning to end, while the member serves.
///
/// A start from the saved index reads none of it. After a reboot the first lists would then fetch it from the disk one page at a
/// time, which takes several times as long.
final class CacheWarming: Sendable {
    /// One read; a stop waits for no more than that.
    private static let chunkSize = 256 << 10
    /// More would push out of the cache what was read first.
    private static var limit: Int { MemoryLimit.ofProcess / 2 }

    private let isStopped = Atomic(false)
    private let thread = Mutex<ServiceThread?>(nil)

    func start(_ path: String) {
        // An unreadable file is reported by the code that needs it.
        let started = ServiceThread("etcd-warming") { [self] in try? read(path) }
        thread.withLock { $0 = started }
    }

    func stop() {
        isStopped.store(true, ordering: .relaxed)
        thread.withLock { $0.take() }?.join()
    }

    private func read(_ path: String) throws(DiskError) {
        let file = try POSIXDisk().open(path, .read)
        let buffer = UnsafeMutableRawBufferPointer.allocate(byteCount: Self.chunkSize, alignment: 1)
        defer { buffer.deallocate() }
        for offset in stride(from: 0, to: min(try file.size(), Self.limit), by: Self.chunkSize) {
            if isStopped.load(ordering: .relaxed) { return }
            _ = try file.read(into: buffer, at: offset)
        }
    }
}
