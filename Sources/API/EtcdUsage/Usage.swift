/// What some keys take in the store. Bytes are those of the stored key-values: key, value, revisions and lease.
package struct Usage: Hashable, Sendable {
    /// The live keys.
    package var keys: Int
    package var liveBytes: Int
    /// Older versions and deletions that no compaction has dropped yet.
    package var revisions: Int
    package var historyBytes: Int

    package init(keys: Int = 0, liveBytes: Int = 0, revisions: Int = 0, historyBytes: Int = 0) {
        (self.keys, self.liveBytes, self.revisions, self.historyBytes) = (keys, liveBytes, revisions, historyBytes)
    }

    package var bytes: Int { liveBytes &+ historyBytes }

    /// Sums wrap, since a server may have sent any number.
    package static func + (one: Usage, other: Usage) -> Usage {
        Usage(
            keys: one.keys &+ other.keys, liveBytes: one.liveBytes &+ other.liveBytes,
            revisions: one.revisions &+ other.revisions, historyBytes: one.historyBytes &+ other.historyBytes)
    }

    package static func += (sum: inout Usage, other: Usage) { sum = sum + other }
}

/// The usage of one folder or one key.
package struct UsageRow: Hashable, Sendable {
    /// The whole key, or the prefix that a folder's keys share, with its last separator.
    package var name: [UInt8]
    package var isFolder: Bool
    package var usage: Usage

    package init(name: [UInt8], isFolder: Bool, usage: Usage) {
        (self.name, self.isFolder, self.usage) = (name, isFolder, usage)
    }
}

/// Says which row a key under some prefix belongs to. The keys of a row are neighbours in key order, and its name sorts
/// before them and after all keys of earlier rows. So rows are summed in one pass, and a name is a place to go on from.
package struct Grouping: Hashable, Sendable {
    package static let slash = UInt8(ascii: "/")

    /// How many bytes at the start of a key end no level.
    package var skipped: Int
    package var depth: Int
    package var separator: UInt8

    package init(skipped: Int, depth: Int, separator: UInt8) {
        (self.skipped, self.depth, self.separator) = (skipped, depth, separator)
    }

    /// Rows `depth` levels below `prefix`. Under `/a`, the first level is `/a/b/` and not `/a/`, which would say nothing.
    package init(under prefix: [UInt8], depth: Int, separator: UInt8 = slash) {
        self.init(skipped: prefix.count + (prefix.last == separator ? 0 : 1), depth: depth, separator: separator)
    }

    /// The length of the name of the key's folder; nil if the key has a row of its own.
    package func folderLength(of key: UnsafeRawBufferPointer) -> Int? {
        var (index, left) = (skipped, depth)
        while index < key.count {
            index += 1
            guard key[index - 1] == separator else { continue }
            if left <= 1 { return index }
            left -= 1
        }
        return nil
    }

    package func row(of key: UnsafeRawBufferPointer, _ usage: Usage) -> UsageRow {
        let length = folderLength(of: key)
        let name = [UInt8](UnsafeRawBufferPointer(rebasing: key[..<(length ?? key.count)]))
        return UsageRow(name: name, isFolder: length != nil, usage: usage)
    }
}
