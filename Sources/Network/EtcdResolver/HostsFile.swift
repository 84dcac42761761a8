import CEtcdResolver

/// The entries of `/etc/hosts`. The C library stops at the first line that matches; Go, and so etcd, takes them all.
package struct HostsFile {
    /// Files that block advertisements have a few megabytes. Lines beyond this are left to the C library.
    private static let maximumBytes = 16 << 20

    private let lines: [(address: NumericHost, names: [String])]

    /// Lines that do not begin with an address are skipped.
    package init(_ text: [UInt8]) {
        lines = text.split(separator: UInt8(ascii: "\n")).compactMap { line in
            let words = line.prefix { $0 != UInt8(ascii: "#") }.split { $0 <= UInt8(ascii: " ") }
                .map { String(decoding: $0, as: UTF8.self) }
            return words.first.flatMap(NumericHost.init).map { ($0, Array(words.dropFirst())) }
        }
    }

    /// The system's file, which is empty if it cannot be read.
    package static func read() -> HostsFile {
        guard let file = fopen("/etc/hosts", "re") else { return HostsFile([]) }
        defer { fclose(file) }
        var text: [UInt8] = []
        var chunk = [UInt8](repeating: 0, count: 16 << 10)
        while case let count = fread(&chunk, 1, chunk.count, file), count > 0 {
            text += chunk[..<count]
            if text.count > maximumBytes { return HostsFile(text.prefix(through: UInt8(ascii: "\n"))) }
        }
        return HostsFile(text)
    }

    package func addresses(of name: String) -> [NumericHost] {
        let wanted = Self.canonical(name)
        return lines.filter { $0.names.contains { Self.canonical($0) == wanted } }.map(\.address)
    }

    package func names(of address: NumericHost) -> [String] {
        lines.filter { $0.address == address }.flatMap(\.names)
    }

    private static func canonical(_ name: String) -> String {
        (name.hasSuffix(".") ? String(name.dropLast()) : name).lowercased()
    }
}

extension [UInt8] {
    /// Everything up to the last `byte`, so that no line is cut.
    fileprivate func prefix(through byte: UInt8) -> [UInt8] { Array(self[..<(lastIndex(of: byte) ?? 0)]) }
}
