import EtcdDisk

/// The files of a data directory at one moment.
struct DirectoryImage {
    static let folder = "data"
    static let database = "data/member/snap/db"
    static let checksums = "data/member/checksums"

    var files: [String: [UInt8]] = [:]
    /// Decay does not change them.
    private var times: [String: Int64] = [:]

    init(_ disk: MemoryDisk) throws {
        for path in Self.paths(on: disk) {
            let file = try disk.open(path, .read)
            files[path] = try file.read(at: 0, count: try file.size())
            times[path] = try file.modifiedAt()
        }
    }

    static func paths(on disk: MemoryDisk, in path: String = folder) -> [String] {
        guard let names = try? disk.list(path) else { return disk.exists(path) ? [path] : [] }
        return names.flatMap { paths(on: disk, in: "\(path)/\($0)") }
    }

    /// The log's segments, the oldest first.
    var segments: [String] { files.keys.filter { $0.hasSuffix(".wal") }.sorted() }

    /// Takes the files whose paths begin with `prefix` from `other`, as one does who puts a copy back.
    mutating func replace(_ prefix: String, from other: DirectoryImage) {
        files = files.filter { !$0.key.hasPrefix(prefix) }
        for (path, bytes) in other.files where path.hasPrefix(prefix) {
            (files[path], times[path]) = (bytes, other.times[path])
        }
    }

    func plant(on disk: MemoryDisk) throws {
        for (path, bytes) in files { try disk.plant(bytes, at: path, modifiedAt: times[path]) }
    }
}

/// A part of a file that has one meaning.
struct FilePlace {
    var kind: String
    var range: Range<Int>
}

extension [UInt8] {
    /// The little-endian number of `size` bytes at `offset`; nil beyond the end, and for one that no sound file has there.
    func number(at offset: Int, size: Int) -> Int? {
        guard offset >= 0, offset + size <= count else { return nil }
        let number = self[offset..<offset + size].reversed().reduce(UInt64(0)) { $0 << 8 | UInt64($1) }
        return number < 1 << 40 ? Int(number) : nil
    }
}
