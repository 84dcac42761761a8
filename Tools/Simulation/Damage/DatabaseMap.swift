/// Where everything is in a database file. It is read here anew, so that a mistake of the shipped readers excuses nothing.
struct DatabaseMap {
    static let pageSize = 4096

    private(set) var places: [FilePlace] = []
    /// The bytes that nothing else in the file vouches for: all values, and the keys that are not revisions.
    private(set) var contents: [Range<Int>] = []
    private(set) var consistentIndex: UInt64 = 0
    private var revisions: [(main: Int, sub: Int)] = []
    private(set) var compacted = 1
    private var used: Set<Int> = []
    /// The meta pages and the pages of the trees.
    private var live: Set<Int> = []
    private let bytes: [UInt8]

    private struct Malformed: Error {}

    /// Nil unless the file is one that an etcd could have written.
    init?(_ bytes: [UInt8]) {
        self.bytes = bytes
        do { try read() } catch { return nil }
    }

    /// Whether these bytes are part of what the database holds, as opposed to free pages and their list.
    func isLive(_ range: Range<Int>) -> Bool {
        (range.lowerBound / Self.pageSize...(range.upperBound - 1) / Self.pageSize).contains(where: live.contains)
    }

    private func number(_ offset: Int, _ size: Int) throws -> Int {
        guard let number = bytes.number(at: offset, size: size) else { throw Malformed() }
        return number
    }

    private func require(_ condition: Bool) throws { if !condition { throw Malformed() } }

    private mutating func add(_ kind: String, _ start: Int, _ count: Int) {
        if count > 0 { places.append(FilePlace(kind: kind, range: start..<start + count)) }
    }

    private mutating func read() throws {
        let meta = try number(64, 8) > number(Self.pageSize + 64, 8) ? 0 : Self.pageSize
        add("newer meta page", meta, 80)
        add("older meta page", Self.pageSize - meta, 80)
        let pages = try number(meta + 56, 8)
        try require(pages * Self.pageSize <= bytes.count)
        _ = try tree(try number(meta + 32, 8), bucket: nil)
        live = used.union([0, 1])
        if let list = bytes.number(at: meta + 48, size: 8) {
            used.insert(list)
            let (start, count) = (list * Self.pageSize, try number(list * Self.pageSize + 10, 2))
            add("free list", start, 16 + 8 * count)
            for entry in 0..<count { add(Self.listed, start + 16 + 8 * entry, 1) }
        }
        for page in 2..<max(2, pages) where !used.contains(page) {
            add("free page", page * Self.pageSize, Self.pageSize)
        }
        var previous = (main: 0, sub: 0)
        for revision in revisions {
            let next = revision.sub == 0 ? (max(previous.main, compacted) + 1, 0) : (previous.main, previous.sub + 1)
            try require(revision > previous && (revision.main <= compacted || revision == next))
            previous = revision
        }
        try require(compacted <= previous.main || UInt64(compacted - previous.main) <= consistentIndex)
    }

    /// Reads the page and those below it, and returns its first key.
    private mutating func tree(_ page: Int, bucket: String?) throws -> ArraySlice<UInt8>? {
        let start = page * Self.pageSize
        try require(try number(start, 8) == page)
        let overflow = try number(start + 12, 4)
        for id in page...page + overflow {
            try require(id * Self.pageSize < bytes.count && used.insert(id).inserted)
            if id > page { add("overflow page", id * Self.pageSize, Self.pageSize) }
        }
        return try elements(at: start, end: start + (overflow + 1) * Self.pageSize, bucket: bucket)
    }

    private mutating func elements(at start: Int, end: Int, bucket: String?) throws -> ArraySlice<UInt8>? {
        let (flags, count) = (try number(start + 8, 2), try number(start + 10, 2))
        try require(flags == 1 || flags == 2)
        let isLeaf = flags == 2
        let kind = !isLeaf ? "branch" : bucket == "key" ? "leaf" : bucket == nil ? "top level" : "small bucket"
        add("\(kind): page number", start, 8)
        add("\(kind): flags", start + 8, 2)
        add("\(kind): count", start + 10, 1)
        add("\(kind): overflow", start + 12, 1)
        var data = start + 16 + 16 * count
        var first: ArraySlice<UInt8>?
        for element in stride(from: start + 16, to: data, by: 16) {
            let fields = isLeaf ? element + 4 : element
            let (keySize, valueSize) = (try number(fields + 4, 4), isLeaf ? try number(fields + 8, 4) : 0)
            try require(try element + number(fields, 4) == data && data + keySize + valueSize <= min(end, bytes.count))
            let key = bytes[data..<data + keySize]
            first = first ?? key
            add("\(kind): element", element, 16)
            // Most bits of an element put it far outside the page; the lowest ones make it look right.
            add("\(kind): position", fields, 1)
            add("\(kind): key length", fields + 4, 1)
            add("\(kind): key", data, keySize)
            if isLeaf {
                add("\(kind): value length", fields + 8, 1)
                try leaf(key, key.endIndex..<key.endIndex + valueSize, flags: try number(element, 4), in: bucket)
            } else {
                add(Self.child, element + 8, 1)
                try require(try tree(try number(element + 8, 8), bucket: bucket) == key)
            }
            data += keySize + valueSize
        }
        return first
    }

    /// The kind of the places that lead to another page.
    static let child = "number of a child"
    static let listed = "number of a free page"

    private mutating func leaf(_ key: ArraySlice<UInt8>, _ value: Range<Int>, flags: Int, in bucket: String?) throws {
        func bigEndian(_ bytes: ArraySlice<UInt8>) -> Int { bytes.prefix(8).reduce(0) { $0 &* 256 &+ Int($1) } }
        let name = String(decoding: key, as: UTF8.self)
        try require(flags == (bucket == nil ? 1 : 0))
        guard let bucket else {
            add(Self.child, value.lowerBound, 1)
            let root = try number(value.lowerBound, 8)
            _ =
                root > 0
                ? try tree(root, bucket: name)
                : try elements(at: value.lowerBound + 16, end: value.upperBound, bucket: name)
            return
        }
        add("value", value.lowerBound, value.count)
        contents.append(bucket == "key" ? value : key.startIndex..<value.upperBound)
        if bucket == "key" {
            try require(key.count >= 17)
            add("leaf: revision", key.startIndex + 7, 1)
            add("leaf: change within a revision", key.startIndex + 16, 1)
            revisions.append((bigEndian(key), bigEndian(key.dropFirst(9))))
        }
        if name == "scheduledCompactRev" { compacted = bigEndian(bytes[value]) }
        if name == "consistent_index" { consistentIndex = UInt64(truncatingIfNeeded: bigEndian(bytes[value])) }
    }
}
