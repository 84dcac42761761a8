import EtcdDisk
import Glibc
import NIOCore

/// A connection carries one send buffer per round trip, and Linux grows that only up to `net.ipv4.tcp_wmem`. A program may ask for
/// more where `net.core.wmem_max` allows it. That ends the automatic sizing, so it is done only where that has reached its limit.
enum SendBuffer {
    /// More than Raft has in flight would stay empty.
    private static let largest = 32 << 20

    /// The most that automatic sizing gives, and the most that asking gives.
    private static let limits: (automatic: Int, requested: Int)? = {
        guard let file = try? POSIXDisk().open("/proc/sys/net/ipv4/tcp_wmem", .read) else { return nil }
        defer { file.close() }
        let fields = ((try? file.read(at: 0, count: 64)) ?? []).split { $0 <= UInt8(ascii: " ") }
        guard let automatic = fields.last.flatMap({ Int(String(decoding: $0, as: UTF8.self)) }) else { return nil }
        // A container may not see `wmem_max`, so a spare socket tries it. Linux grants twice what is asked for.
        let spare = socket(AF_INET, Int32(SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue), 0)
        guard spare >= 0 else { return nil }
        defer { close(spare) }
        var (size, length) = (Int32(largest / 2), socklen_t(MemoryLayout<Int32>.size))
        guard setsockopt(spare, SOL_SOCKET, SO_SNDBUF, &size, length) == 0,
            getsockopt(spare, SOL_SOCKET, SO_SNDBUF, &size, &length) == 0
        else { return nil }
        return (automatic, Int(size))
    }()

    /// Doubles the buffer of `channel` if the network has `taken` more than it holds since the last tick. On a slow link a larger
    /// one would only hide progress from the timeouts.
    static func grow(_ channel: any Channel, taken: Int) {
        guard let limits, let options = channel.syncOptions,
            let size = (try? options.getOption(.socketOption(.so_sndbuf))).map({ Int($0) }),
            size >= limits.automatic, size < limits.requested, taken > size
        else { return }
        try? options.setOption(.socketOption(.so_sndbuf), value: .init(min(size, limits.requested / 2)))
    }
}
