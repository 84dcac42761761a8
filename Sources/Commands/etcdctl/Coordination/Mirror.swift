import EtcdClient
import EtcdCommandLine
import Synchronization

/// `etcdctl make-mirror`.
enum Mirror {
    private static let prefix = Flag("prefix", nil, "", "mirror only keys with this prefix")
    private static let revision = Flag("rev", nil, 0, "mirror only changes, starting at this revision")
    private static let operations = Flag(
        "max-txn-ops", nil, UInt(128), "limit of operations per transaction at the destination")
    private static let destination = Flag(
        "dest-prefix", nil, "", "prefix that replaces --prefix at the destination")
    private static let noPrefix = Flag("no-dest-prefix", nil, false, "strip --prefix from keys at the destination")
    private static let certificate = Flag(
        "dest-cert", nil, "", "TLS client certificate file for the destination")
    private static let key = Flag("dest-key", nil, "", "private key file for --dest-cert")
    private static let trusted = Flag(
        "dest-cacert", nil, "", "CA file for verifying the destination's certificates")
    private static let insecure = Flag("dest-insecure-transport", nil, true, "connect to the destination without TLS")
    private static let user = Flag("dest-user", nil, "", "name[:password] to authenticate with at the destination")
    private static let password = Flag("dest-password", nil, "", "password for --dest-user")

    static let command = Command(
        cluster: "make-mirror", "[options] <destination>",
        "Copies keys to another cluster, and keeps the copies up to date",
        flags: [
            prefix.definition, revision.definition, operations.definition, destination.definition, noPrefix.definition,
            certificate.definition, key.definition, trusted.definition, insecure.definition, user.definition,
            password.definition,
        ]
    ) { invocation in
        guard invocation.arguments.count == 1 else {
            throw CommandFailure(.badArguments, "make-mirror takes one destination argument")
        }
        guard !invocation[noPrefix] || invocation[destination].isEmpty else {
            throw CommandFailure(
                .badArguments, "`--dest-prefix` and `--no-dest-prefix` cannot be set at the same time, choose one")
        }
        let source = try await Connection(invocation)
        let target = try Connection(source, try configuration(invocation, source))
        try await source.waitForMember()
        try await target.waitForMember()
        let copied = Mutex(0)
        let reports = Task {
            while (try? await Task.sleep(for: .seconds(30))) != nil {
                StandardOutput.write("\(copied.withLock { $0 })\n")
                StandardOutput.flush()
            }
        }
        defer { reports.cancel() }
        // A mirror outlasts restarts of either cluster.
        let (from, to) = (source.etcd.timingOut(after: nil), target.etcd.timingOut(after: nil))
        try await copy(from: from, to: to, invocation) { number in copied.withLock { $0 += number } }
        try Task.checkCancellation()
    }

    private static func configuration(
        _ invocation: Invocation, _ source: Connection
    ) throws -> Etcd.Configuration {
        var configuration = source.configuration
        configuration.endpoints = try Etcd.Endpoint.list(invocation.arguments[0])
        configuration.token = nil
        configuration.credentials = try Invocation.credentials(
            invocation[user], invocation[password], prompt: "Destination Password: ")
        func file(_ flag: Flag<String>) -> Etcd.TLS.Material? {
            invocation[flag].isEmpty ? nil : .file(invocation[flag])
        }
        let tls = Etcd.TLS(trusting: file(trusted), certificate: file(certificate), key: file(key))
        try tls.checkFiles()
        let isPlain = tls.trusted == nil && tls.certificate == nil && invocation[insecure]
        configuration.tls = isPlain ? nil : tls
        return configuration
    }

    private static func copy(
        from source: Etcd, to target: Etcd, _ invocation: Invocation, count: (Int) -> Void
    ) async throws {
        let prefix = RawText.bytes(invocation[prefix])
        let replacement =
            invocation[noPrefix]
            ? [] : invocation[destination].isEmpty ? prefix : RawText.bytes(invocation[destination])
        func name(_ key: Etcd.Bytes) -> [UInt8] { replacement + key.array.dropFirst(prefix.count) }
        let start = invocation[revision]
        // With a revision, only the changes since then are copied. A mirror starts after the revision it is given.
        let keys = Etcd.KeyRange.prefix(prefix)
        if start > 1 {
            for try await batch in try await source.watch(keys, from: start).batches {
                try await write(batch.events, to: target, invocation, name, count)
            }
            return
        }
        var hasBegun = false
        for try await step in source.mirror(keys) {
            switch step {
            case .page(let pairs, let isFirst, _, _):
                // After a compaction the keys are listed again, and keys deleted meanwhile would stay in the copy.
                guard !(isFirst && hasBegun) else { throw Etcd.WatchCompactedError(revision: 0) }
                hasBegun = true
                for pair in pairs {
                    try await target.put(name(pair.key), pair.value)
                    count(1)
                }
            case .changes(let batch): try await write(batch.events, to: target, invocation, name, count)
            }
        }
    }

    /// Writes events, each revision in one transaction as far as `--max-txn-ops` allows.
    private static func write(
        _ events: [Etcd.WatchEvent], to target: Etcd, _ invocation: Invocation, _ name: (Etcd.Bytes) -> [UInt8],
        _ count: (Int) -> Void
    ) async throws {
        let most = max(1, Int(clamping: invocation[operations]))
        var rest = events[...]
        while let first = rest.first {
            let together = rest.prefix { $0.revision == first.revision }.prefix(most)
            rest = rest.dropFirst(together.count)
            try await target.transaction(
                then: together.map { $0.kind == .deleted ? .delete(name($0.key)) : .put(name($0.key), $0.value) })
            count(together.count)
        }
    }
}
