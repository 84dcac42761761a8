import EtcdDisk

/// Finds the pages that a state's trees use, and thus those that are free.
struct Reachability {
    /// Pages are fetched from the disk by chunks of this size. Touching them one by one in the mapping would read a
    /// cold file in single pages, which takes minutes for a few gigabytes.
    private static let chunkSize = 1 << 20

    private let space: PageSpace
    private let file: (any DiskFile)?
    private var fetched = PageBits()
    private let chunk = UnsafeMutableRawBufferPointer.allocate(byteCount: chunkSize, alignment: 4096)
    private var used = PageBits()
    private var waiting: [PageView] = []

    /// The pages of `space` that neither the trees of `meta` nor its stored free list use, in ascending order.
    static func freeIDs(in space: PageSpace, of file: (any DiskFile)?, _ meta: Meta) throws(BoltError) -> [UInt64] {
        var walk = Reachability(space: space, file: file)
        defer { walk.chunk.deallocate() }
        try walk.visit(meta.root)
        try walk.finish()
        if meta.freeList != Format.noFreeList { try walk.use(FreeListPage.run(of: meta.freeList, in: space)) }
        return (Format.firstDataPage..<space.pageCount).filter { !walk.used.contains($0) }
    }

    private init(space: PageSpace, file: (any DiskFile)?) {
        self.space = space
        self.file = file
    }

    private mutating func fetch(_ id: UInt64) throws(BoltError) {
        guard let file, id < space.pageCount else { return }
        let index = Int(id) * space.pageSize / Self.chunkSize
        guard !fetched.contains(UInt64(index)) else { return }
        fetched.insert(UInt64(index))
        _ = try onDisk { () throws(DiskError) in try file.read(into: chunk, at: index * Self.chunkSize) }
    }

    private mutating func visit(_ id: UInt64) throws(BoltError) {
        try fetch(id)
        let page = try space.page(id)
        try use(PageRun(start: id, count: space.pages(of: page)))
        waiting.append(page)
    }

    /// A second use is an error, so that cycles end and nothing is walked twice.
    private mutating func use(_ run: PageRun) throws(BoltError) {
        for number in run.start..<run.end {
            guard !used.contains(number) else { throw .damagedPage(id: number, defect: .usedTwice) }
            used.insert(number)
        }
    }

    private mutating func finish() throws(BoltError) {
        while let page = waiting.popLast() {
            for index in 0..<page.count {
                if !page.isLeaf {
                    try visit(page.child(index))
                } else if page.flags(index) & Format.bucketFlag != 0 {
                    let bucket = try page.leaf(index).bucketHeader()
                    if let inline = bucket.inline { waiting.append(inline) } else { try visit(bucket.root) }
                }
            }
        }
    }
}
