// Pages have no checksums, but they hold redundant information. These checks compare it, so that damage to a page's
// header or to its table of elements is not taken for other contents.
extension PageView {
    /// The bytes after the last element that must be zeros: enough to reach into an element that the count leaves out.
    private static let checkedGap = 8

    /// Checks that the page is as bbolt and this module write them: keys and values follow the table of elements and each other
    /// without a gap, keys ascend, zeros follow the last one, and no overflow page is unused.
    func checkLayout(pageSize: Int) throws(BoltError) {
        var end = Format.pageHeaderSize &+ count &* Format.elementSize
        var offset = Format.pageHeaderSize
        var previous: ByteView?
        for index in 0..<count {
            let position = Int(base.loadU32(isLeaf ? offset &+ 4 : offset))
            let size =
                isLeaf
                ? Int(base.loadU32(offset &+ 8)) &+ Int(base.loadU32(offset &+ 12)) : Int(base.loadU32(offset &+ 4))
            guard offset &+ position == end, end &+ size <= byteCount else {
                throw .damagedPage(id: id, defect: .elementBounds(index: index))
            }
            let key = try key(index)
            // A search would pass over keys that are out of order.
            if let previous, previous.compare(key) >= 0 { throw .damagedPage(id: id, defect: .disorder) }
            previous = key
            end &+= size
            offset &+= Format.elementSize
        }
        let gap = UnsafeRawBufferPointer(start: base + end, count: min(Self.checkedGap, byteCount &- end))
        guard byteCount &- end <= pageSize, gap.allSatisfy({ $0 == 0 }) else {
            throw .damagedPage(id: id, defect: .elementCount(count))
        }
    }
}

extension PageSpace {
    /// The page `id`, which a branch lists under `key`. That is the page's first key, unless one of the two is damaged or the
    /// number leads to another page.
    func child(_ id: UInt64, under key: ByteView) throws(BoltError) -> PageView {
        let page = try page(id)
        if page.count > 0, try page.key(0).compare(key) != 0 {
            throw .damagedPage(id: id, defect: .disorder)
        }
        return page
    }
}

extension BoltError {
    /// Whether the file's content is corrupt, as opposed to a fault of the disk or the caller. `incompatibleValue`
    /// counts, for callers that know which keys are buckets.
    package var isDamage: Bool {
        switch self {
        case .invalidFile, .damagedPage, .incompatibleValue, .bucketNotFound, .bucketsTooDeep: true
        default: false
        }
    }
}
