import EtcdAPI
import EtcdBackend
import EtcdCommandLine
import EtcdDisk
import EtcdMembership
import EtcdRaftMessages
import EtcdWriteAheadLog

/// `etcdutl migrate`.
enum Migrate {
    private static let target = Flag(
        "target-version", nil, "", "etcd version to migrate to, such as 3.6; at least 3.5")
    private static let force = Flag(
        "force", nil, false, "set the storage version even if the data may be incompatible; not recommended")

    static let command = Command(
        "migrate", "", "Migrates a data directory to another etcd version's storage format",
        flags: [Defragment.directory.definition.required, target.definition.required, force.definition]
    ) { invocation in
        let text = invocation[target]
        guard text.count(where: { $0 == "." }) == 1 else {
            throw CommandFailure(.badArguments, "wrong target version format, expected \"X.Y\", got \"\(text)\"")
        }
        guard let version = ClusterVersion(text, isLenient: true) else {
            let part =
                text.split(separator: ".", omittingEmptySubsequences: false).first { Int64($0) == nil } ?? text[...]
            throw CommandFailure(
                .badArguments, "failed to parse target version: strconv.ParseInt: parsing \"\(part)\": invalid syntax")
        }
        guard version >= .lowest else {
            throw CommandFailure(.badArguments, "target version \"\(text)\" not supported. Minimal \"3.5\"")
        }
        let directory = invocation[Defragment.directory]
        let backend = try DatabaseAccess.openBackend(DatabaseAccess.path(in: directory), invocation)
        defer { backend.close() }
        let format = try StorageFormat(backend)
        guard let present = format.version else {
            throw CommandFailure(
                .error, "missing term information",
                hint: "The data was written by etcd 3.4 or older. Start a 3.5 member on it first.")
        }
        guard present != version else {
            return complain("storage version up-to-date\(field(present))")
        }
        do {
            try check(from: present, to: version, directory)
        } catch let failure as CommandFailure {
            guard invocation[force] else { throw failure }
            complain("forcefully set storage version\(field(version)), although \(failure.description)")
        }
        // The storage version is recorded since 3.6; an older server does not know the key.
        if version < ClusterVersion(3, 6) {
            backend.delete(.meta, MetaKey.storageVersion)
        } else {
            backend.put(.meta, MetaKey.storageVersion, Array(version.description.utf8))
        }
        try backend.commitNow()
        complain("updated storage version from \(present.series) to \(version.series)")
    }

    /// As etcd's tool logs it, for scripts that look for that.
    private static func field(_ version: ClusterVersion) -> String { "\t{\"storage-version\": \"\(version.series)\"}" }

    private static func check(
        from present: ClusterVersion, to target: ClusterVersion, _ directory: String
    ) throws {
        guard target.major == present.major else {
            throw CommandFailure(
                .error, "cannot create migration plan: changing major storage version is not supported")
        }
        guard target <= .server else {
            throw CommandFailure(.error, "cannot create migration plan: version \"\(target)\" is not supported")
        }
        guard target < present else { return }
        let needed = try LogDemands(directory).minimum
        guard needed <= target else {
            throw CommandFailure(
                .error,
                "cannot downgrade storage, WAL contains newer entries, as the target version (\(target)) is lower "
                    + "than the version (\(needed)) detected from WAL logs")
        }
    }
}

extension ClusterVersion {
    /// The oldest version whose data can be migrated.
    static let lowest = ClusterVersion(3, 5)
}

/// The etcd version needed to read a WAL.
struct LogDemands {
    /// The oldest version that understands all entries after the newest snapshot.
    private(set) var minimum = ClusterVersion.minimum

    init(_ directory: String) throws {
        let disk = POSIXDisk()
        let path = "\(directory)/member/wal"
        let newest = try WriteAheadLog.validSnapshotEntries(disk: disk, directory: path).last ?? WALSnapshot()
        self.init(try WriteAheadLog.read(disk: disk, directory: path, at: newest).entries)
    }

    init(_ entries: [Entry]) {
        for entry in entries where entry.type == .normal && !entry.data.isEmpty {
            // Anything but a v3 request is a v2 request, and every etcd understands those still in use.
            let request = entry.data.withUnsafeBytes { bytes in (try? RaftRequestView(bytes)).map(Self.version) }
            minimum = max(minimum, request ?? .minimum)
        }
    }

    private static func version(_ request: RaftRequestView) -> ClusterVersion {
        switch request.kind {
        case .leaseCheckpoint: ClusterVersion(3, 4)
        case .authStatus, .clusterVersionSet, .clusterMemberAttrSet, .downgradeInfoSet: ClusterVersion(3, 5)
        case .downgradeVersionTest: ClusterVersion(3, 6)
        default: .minimum
        }
    }
}

/// A database's storage version.
struct StorageFormat {
    /// Nil for data written by etcd 3.4 or older.
    let version: ClusterVersion?

    init(_ backend: Backend) throws {
        if let text = try backend.get(.meta, MetaKey.storageVersion) {
            version = ClusterVersion(String(decoding: text, as: UTF8.self))
        } else {
            version = backend.term > 0 ? .lowest : nil
        }
    }
}
