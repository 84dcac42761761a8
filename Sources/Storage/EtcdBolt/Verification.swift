import EtcdChecksum
import EtcdDisk

// The mapped file can change at any time, so bytes are verified whenever they are read, not once.
extension PageSpace {
    /// The sectors of the `count` bytes at `start`; none for bytes outside the file, which a transaction has made.
    @inline(__always)
    func sectors(at start: UnsafeRawPointer, count: Int) -> Range<Int> {
        let offset = start - base
        guard offset >= 0, offset &+ count <= Int(truncatingIfNeeded: pageCount) &* pageSize else { return 0..<0 }
        return offset / SectorChecksum.size..<(offset &+ count &+ SectorChecksum.size &- 1) / SectorChecksum.size
    }

    /// Throws unless `sectors` have their checksums. Their bytes are at `copy`, or else in the mapping.
    func verify(_ sectors: Range<Int>, copy: UnsafeRawPointer? = nil) throws(BoltError) {
        guard let sums else { return }
        let expected = UnsafeBufferPointer(start: sums + sectors.lowerBound, count: sectors.count)
        let start = copy ?? base + sectors.lowerBound &* SectorChecksum.size
        guard let index = SectorChecksum.firstMismatch(of: expected, from: start) else { return }
        throw .damagedPage(id: UInt64((sectors.lowerBound + index) * SectorChecksum.size / pageSize), defect: .checksum)
    }

    func verify(_ page: PageView) throws(BoltError) { try verify(sectors(at: page.base, count: page.byteCount)) }

    func verify(_ run: PageRun, copy: UnsafeRawPointer? = nil) throws(BoltError) {
        let perPage = pageSize / SectorChecksum.size
        try verify(Int(run.start) * perPage..<Int(run.end) * perPage, copy: copy)
    }
}

extension Database {
    /// Reads about `bytes` of the file from byte `offset` on, verifies the pages in use, and returns where it stopped. For
    /// the writer, between its transactions.
    package func scrub(from offset: Int, bytes: Int) throws(BoltError) -> Int {
        let state = try beginRead()
        defer { state.close() }
        let space = state.space
        if let length = try? file.file.size(), length < state.fileSize {
            throw .invalidFile(path: "the file", reason: "truncated to \(length) of \(state.fileSize) bytes")
        }
        let first = min(max(UInt64(offset / space.pageSize), Format.firstDataPage), space.pageCount)
        let end = min(first + UInt64(max(1, (bytes + space.pageSize - 1) / space.pageSize)), space.pageCount)
        let buffer = UnsafeMutableRawBufferPointer.allocate(byteCount: Int(end - first) * space.pageSize, alignment: 8)
        defer { buffer.deallocate() }
        // One read is cheaper than a fault for each page. If it fails, the mapping shows which pages are lost.
        let copy = (try? read(into: buffer, at: Int(first) * space.pageSize)) == true ? buffer.baseAddress : nil
        for id in first..<end where !freePages.contains(id) {
            try space.verify(PageRun(start: id, count: 1), copy: copy.map { $0 + Int(id - first) * space.pageSize })
        }
        return Int(end) * space.pageSize
    }
}
