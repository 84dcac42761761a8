import EtcdBackend
import EtcdCommandLine
import EtcdDisk
import EtcdMVCC

/// `etcdutl hashkv`.
enum HashHistory {
    private static let revision = Flag("rev", nil, 0, "highest revision to hash; 0 means the latest")

    static let command = Command(
        "hashkv", "<filename>", "Shows the hash of all keys and their history in a database file",
        flags: [revision.definition]
    ) { invocation in
        let path = invocation.arguments[0]
        let backend = try DatabaseAccess.openBackend(path, invocation, isReadOnly: true)
        defer { backend.close() }
        let store = try Store(backend: backend)
        let hash = try store.view().hashByRevision(Int64(invocation[revision]))
        try Findings(items: [
            .init(heading: "hash", field: "Hash", key: "hash", text: "\(hash.hash)", value: "\(hash.hash)"),
            .init(
                heading: "hash revision", field: "Hash revision", key: "hashRevision", text: "\(hash.revision)",
                value: "\(hash.revision)"),
            .init(
                heading: "compact revision", field: "Compact revision", key: "compactRevision",
                text: "\(hash.compactRevision)", value: "\(hash.compactRevision)"),
        ]).show(invocation)
    }.with { $0.argumentCount = 1 }
}
