import Glibc
import Synchronization

/// Address space for a file's largest size, of which only what was written takes memory. It reads as zeros elsewhere.
final class MemoryRegion: FileMapping, @unchecked Sendable {
    private static let pageSize = Int(getpagesize())
    /// Up to this many bytes are cleared by writing zeros. More go back to the kernel, so that holes take no memory.
    private static let smallBytes = 1 << 20
    /// About as many as the simulator's disks give up at the end of a few runs.
    private static let spareLimit = 512
    /// The addresses of small regions that were given up, all zeros again. To map and unmap each file, and to fault its pages
    /// in, was a tenth of the simulator's time.
    private static let spares = Mutex<[UInt]>([])

    private let base: UnsafeMutableRawPointer
    /// Nothing has been written from here on.
    private var extent = 0

    var bytes: UnsafeRawBufferPointer { UnsafeRawBufferPointer(start: base, count: MemoryDisk.largestFile) }

    init?() {
        let flags = MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE
        let spare = Self.spares.withLock { $0.popLast() }.flatMap { UnsafeMutableRawPointer(bitPattern: $0) }
        guard let base = spare ?? mmap(nil, MemoryDisk.largestFile, PROT_READ | PROT_WRITE, flags, -1, 0),
            base != MAP_FAILED
        else { return nil }
        self.base = base
    }

    deinit {
        if extent <= Self.smallBytes {
            memset(base, 0, extent)
            let address = UInt(bitPattern: base)
            let isKept = Self.spares.withLock { spares in
                guard spares.count < Self.spareLimit else { return false }
                spares.append(address)
                return true
            }
            if isKept { return }
        }
        munmap(base, MemoryDisk.largestFile)
    }

    func write(_ bytes: UnsafeRawBufferPointer, at offset: Int) {
        guard let source = bytes.baseAddress else { return }
        memcpy(base + offset, source, bytes.count)
        extent = max(extent, offset + bytes.count)
    }

    /// Makes `range` read as zeros, and frees the whole pages in a large one.
    func clear(_ range: Range<Int>) {
        let range = range.clamped(to: 0..<extent)
        guard range.count > Self.smallBytes else {
            memset(base + range.lowerBound, 0, range.count)
            return
        }
        let firstPage = (range.lowerBound + Self.pageSize - 1) / Self.pageSize * Self.pageSize
        let pagesEnd = range.upperBound / Self.pageSize * Self.pageSize
        memset(base + range.lowerBound, 0, firstPage - range.lowerBound)
        madvise(base + firstPage, pagesEnd - firstPage, MADV_DONTNEED)
        memset(base + pagesEnd, 0, range.upperBound - pagesEnd)
    }

    /// Copies `other` into this region, which is all zeros; pages of zeros take no memory.
    func copy(_ other: MemoryRegion) {
        for offset in stride(from: 0, to: other.extent, by: Self.pageSize) {
            let page = UnsafeRawBufferPointer(start: other.base + offset, count: Self.pageSize)
            if page.assumingMemoryBound(to: UInt64.self).contains(where: { $0 != 0 }) { write(page, at: offset) }
        }
    }
}
