import EtcdClient
import EtcdCommandLine

/// `etcdctl tree`: shows keys as folders, split at slashes.
enum Tree {
    private static let depth = Flag("depth", nil, 0, "how many levels to show; 0 means all")

    static let command = Command(
        cluster: "tree", "[prefix]", "Shows keys as a tree", flags: [depth.definition]
    ) { invocation in
        guard invocation.arguments.count <= 1 else {
            throw CommandFailure(.badArguments, "tree command takes one prefix at most")
        }
        let connection = try await Connection(invocation)
        let prefix = invocation.arguments.first ?? ""
        let start = RawText.bytes(prefix)
        var names: [[UInt8]] = []
        for try await pairs in Listings(keys: .prefix(start), content: .keys, etcd: connection.etcd) {
            for pair in pairs { names.append(Array(pair.key.array.dropFirst(start.count))) }
        }
        if !prefix.isEmpty { StandardOutput.write("\(Words.shown(prefix))\n") }
        let depth = invocation[depth]
        draw(names, depth: depth > 0 ? depth : .max) { StandardOutput.write("\($0)\n") }
        StandardOutput.write("\n\(names.count) keys\n")
    }

    /// Emits the lines for names sorted in byte order. A folder is a run of names with a common prefix, so no tree is
    /// built and nothing recurses, however many slashes there are.
    static func draw(_ names: [[UInt8]], depth: Int, line: (String) -> Void) {
        let slash = UInt8(ascii: "/")
        // The folders that are open: the names still to show, and how many of their bytes are shown above them.
        var open = [(rest: names[...], shown: 0)]
        while let (folder, shown) = open.popLast() {
            // A key that ends with the folder's name has no line of its own.
            let rest = folder.drop { $0.count == shown }
            guard let first = rest.first else { continue }
            // A slash belongs to the part before it, so that `a` and `a/` stay apart.
            let part = first[shown...].firstIndex(of: slash).map { first[shown...$0] }
            let inner = part.map { part in rest.prefix { $0[shown...].starts(with: part) } } ?? rest.prefix(1)
            var title = first[shown...]
            if inner.count > 1, let last = inner.last {
                // A chain of single-child folders shares one line.
                let common = title.prefix(zip(title, last[shown...]).prefix { $0 == $1 }.count)
                title = common.lastIndex(of: slash).map { common[...$0] } ?? common
            }
            let following = rest[inner.endIndex...]
            let isHidden = inner.count > 1 && open.count + 1 >= depth
            line(
                open.map { $0.rest.isEmpty ? "    " : "│   " }.joined() + (following.isEmpty ? "└── " : "├── ")
                    + Words.shown(RawText.decode(title)) + (isHidden ? " (\(inner.count) keys)" : ""))
            open.append((following, shown))
            if inner.count > 1, !isHidden { open.append((inner, title.endIndex)) }
        }
    }
}
