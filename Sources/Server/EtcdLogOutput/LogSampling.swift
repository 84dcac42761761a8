import Glibc
import Logging
import Synchronization

/// Keeps a flood of lines with the same message from filling the disk, as etcd's zap does. Of the lines with one
/// message at one level, the first hundred in each second are written, and after that every hundredth.
///
/// Clients can cause such a flood: each refused connection is a line.
package final class LogSampling: Sendable {
    private static let first = 100
    private static let thereafter = 100
    /// Messages are distinguished by their hashes, so the memory is bounded. Two messages with the same hash share
    /// their hundred.
    private static let cells = 1024

    private struct Cell {
        var second: Int64 = -1
        var count = 0
    }

    private let state = Mutex([Cell](repeating: Cell(), count: Logger.Level.allCases.count * cells))

    package init() {}

    /// Whether a line that comes now is to be written.
    func takes(_ level: Logger.Level, _ message: String) -> Bool {
        var now = timespec()
        clock_gettime(CLOCK_MONOTONIC, &now)
        return takes(level, message, at: Int64(now.tv_sec))
    }

    /// Whether a line that comes at `second` of a clock is to be written.
    func takes(_ level: Logger.Level, _ message: String, at second: Int64) -> Bool {
        // There are few critical lines, because the process ends after one.
        guard level != .critical, let row = Logger.Level.allCases.firstIndex(of: level) else { return true }
        let index = row * Self.cells + Int(UInt(bitPattern: message.hashValue) % UInt(Self.cells))
        return state.withLock { state in
            if state[index].second != second { state[index] = Cell(second: second) }
            state[index].count += 1
            let surplus = state[index].count - Self.first
            return surplus <= 0 || surplus % Self.thereafter == 0
        }
    }
}
