import Synchronization

/// The memory for the responses that a ``HeldView`` copies. It is apart from that which calls wait for, so that a compaction holds up
/// none of them.
package final class CopyMemory: Sendable {
    /// Returns its bytes when it is released.
    final class Claim {
        private let memory: CopyMemory
        var bytes: Int { didSet { memory.change(by: bytes - oldValue) } }

        fileprivate init(_ bytes: Int, of memory: CopyMemory) { (self.bytes, self.memory) = (bytes, memory) }

        deinit { memory.change(by: -bytes) }
    }

    package let limit: Int
    private let state = Mutex((used: 0, refusals: 0))
    private let onChange: @Sendable (Int) -> Void

    /// - Parameter onChange: is told by how many bytes the use has grown.
    package init(limit: Int, onChange: @escaping @Sendable (Int) -> Void = { _ in }) {
        (self.limit, self.onChange) = (limit, onChange)
    }

    private func change(by bytes: Int) {
        guard bytes != 0 else { return }
        state.withLock { $0.used += bytes }
        onChange(bytes)
    }

    /// How often a response would have fitted but for the others.
    var refusals: Int { state.withLock { $0.refusals } }

    func take(_ bytes: Int) -> Claim? {
        guard bytes <= limit else { return nil }
        let fits = state.withLock { state in
            let fits = state.used + bytes <= limit
            if fits { state.used += bytes } else { state.refusals += 1 }
            return fits
        }
        guard fits else { return nil }
        onChange(bytes)
        return Claim(bytes, of: self)
    }
}
