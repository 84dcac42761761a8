/// Memory for the keys and values that a transaction puts: allocated incrementally, freed all at once.
final class Arena {
    /// Large enough that the allocator is asked rarely, small enough to keep one for the next transaction.
    private static let chunkSize = 1 << 20
    /// Chunks kept between transactions.
    private static let keptChunks = 8

    private var chunks: [UnsafeMutableRawPointer] = []
    /// Allocations too large for a chunk.
    private var large: [UnsafeMutableRawPointer] = []
    private var current = 0
    private var used = 0

    deinit {
        for block in chunks + large { block.deallocate() }
    }

    /// A copy of `bytes` that lasts until ``reset()``.
    @inline(__always)
    func copy(_ bytes: ByteView) -> ByteView {
        let block = take(bytes.count)
        block.copyMemory(from: bytes.start, byteCount: bytes.count)
        return ByteView(start: UnsafeRawPointer(block), count: bytes.count)
    }

    /// `count` bytes that last until ``reset()``.
    @inline(__always)
    func take(_ count: Int) -> UnsafeMutableRawPointer {
        if current < chunks.count && used &+ count <= Self.chunkSize {
            let block = chunks[current] + used
            used &+= count
            return block
        }
        return takeElsewhere(count)
    }

    private func takeElsewhere(_ count: Int) -> UnsafeMutableRawPointer {
        if count > Self.chunkSize / 4 {
            let block = UnsafeMutableRawPointer.allocate(byteCount: count, alignment: 16)
            large.append(block)
            return block
        }
        if current < chunks.count { current += 1 }
        if current == chunks.count {
            chunks.append(UnsafeMutableRawPointer.allocate(byteCount: Self.chunkSize, alignment: 16))
        }
        used = count
        return chunks[current]
    }

    /// Frees everything, except a few chunks that stay for the next transaction.
    func reset() {
        for block in large { block.deallocate() }
        large.removeAll()
        while chunks.count > Self.keptChunks { chunks.removeLast().deallocate() }
        current = 0
        used = 0
    }
}
