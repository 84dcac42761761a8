import CEtcdResolver

/// A file of words and comments, such as `/etc/hosts` and `/etc/resolv.conf`.
enum SystemFile {
    /// Hosts files that block advertisements have a few megabytes. Lines beyond this are ignored.
    private static let maximumBytes = 16 << 20

    /// It is empty if it cannot be read.
    static func read(_ path: String) -> [UInt8] {
        guard let file = fopen(path, "re") else { return [] }
        defer { fclose(file) }
        var text: [UInt8] = []
        var chunk = [UInt8](repeating: 0, count: 16 << 10)
        while case let count = fread(&chunk, 1, chunk.count, file), count > 0 {
            text += chunk[..<count]
            if text.count > maximumBytes { return Array(text[..<(text.lastIndex(of: UInt8(ascii: "\n")) ?? 0)]) }
        }
        return text
    }

    /// What changes when the file is written or replaced; empty if there is none.
    static func stamp(_ path: String) -> [Int] {
        var status = stat()
        guard stat(path, &status) == 0 else { return [] }
        #if canImport(Darwin)
            let changed = status.st_ctimespec
        #else
            let changed = status.st_ctim
        #endif
        return [Int(truncatingIfNeeded: status.st_ino), Int(status.st_size), changed.tv_sec, changed.tv_nsec]
    }

    /// The words of each line.
    static func lines(_ text: [UInt8]) -> [[String]] {
        text.split(separator: UInt8(ascii: "\n")).map { line in
            line.prefix { $0 != UInt8(ascii: "#") }.split { $0 <= UInt8(ascii: " ") }
                .map { String(decoding: $0, as: UTF8.self) }
        }
    }
}
