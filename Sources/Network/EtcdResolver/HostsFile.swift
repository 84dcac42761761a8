/// The entries of `/etc/hosts`. As in Go, every line that matches counts.
package struct HostsFile {
    private let lines: [(address: NumericHost, names: [String])]

    /// Lines that do not begin with an address are skipped.
    package init(_ text: [UInt8]) {
        lines = SystemFile.lines(text).compactMap { words in
            words.first.flatMap(NumericHost.init).map { ($0, Array(words.dropFirst())) }
        }
    }

    /// The system's file, which is empty if it cannot be read.
    package static func read() -> HostsFile { HostsFile(SystemFile.read("/etc/hosts")) }

    var addresses: [NumericHost] { lines.map(\.address) }

    package func addresses(of name: String) -> [NumericHost] {
        let wanted = Self.canonical(name)
        return lines.filter { $0.names.contains { Self.canonical($0) == wanted } }.map(\.address)
    }

    package func names(of address: NumericHost) -> [String] {
        lines.filter { $0.address == address }.flatMap(\.names)
    }

    /// A final dot changes only a single label: `db` may be short for a name, and `db.` is not.
    private static func canonical(_ name: String) -> String {
        (name.contains(".") && !name.hasSuffix(".") ? name + "." : name).lowercased()
    }
}
