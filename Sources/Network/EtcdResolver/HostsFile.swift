/// The entries of `/etc/hosts`. The C library stops at the first line that matches; Go, and so etcd, takes them all.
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
