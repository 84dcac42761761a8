import EtcdApplier
import EtcdBackend
import EtcdBolt
import EtcdCommandLine
import EtcdDataDirectory
import EtcdDisk
import EtcdGoText
import EtcdMembership
import EtcdWriteAheadLog

/// `etcdutl check`: whether a data directory is intact, what it contains, and which etcd versions can use it.
enum CheckDirectory {
    static let command = Command(
        "check", "<data-dir>", "Verifies a data directory and reports its contents and which etcd versions can use it",
        flags: [SnapshotFile.walDirectory.definition]
    ) { invocation in
        let report = try DirectoryReport(invocation.arguments[0], invocation)
        if invocation[Utility.form] == "json" {
            let fields = report.lines.map { "\(JSONString.quoted($0.name)):\(JSONString.quoted($0.text))" }
            StandardOutput.write("{\"whole\":\(report.isWhole),\(fields.joined(separator: ","))}\n")
        } else {
            let width = report.lines.map(\.name.count).max() ?? 0
            for line in report.lines {
                let space = String(repeating: " ", count: width - line.name.count + 2)
                StandardOutput.write("\(line.name)\(space)\(line.text)\n")
            }
        }
        guard report.isWhole else { throw CommandFailure(.error, "the data directory is damaged") }
    }.with {
        $0.argumentCount = 1
        $0.details = """
            Verifies the data directory of etcd 3.4 or later, without changing it. Reports whether the WAL, the snapshot and the
            database are intact and consistent with each other; whether the key index, free pages and leases that the member would
            load at startup match every record; what the directory contains; and which etcd versions can use it. Exits with 1 if
            anything is damaged.
            """
    }
}

/// The findings about a data directory.
struct DirectoryReport {
    private(set) var lines: [(name: String, text: String)] = []
    private(set) var isWhole = true

    private var lastIndex: UInt64 = 0
    private var demands: LogDemands?

    init(_ directory: String, _ invocation: Invocation) throws {
        let path = DatabaseAccess.path(in: directory)
        try DatabaseAccess.checkExists(path)
        // The lock comes first: what a running member writes meanwhile would look like damage.
        let database = try DatabaseAccess.openReading(path, invocation)
        defer { database.close() }
        let backend = Result { try Backend(reading: database, on: POSIXDisk()) }
        let wal = invocation[SnapshotFile.walDirectory]
        readLog(wal.isEmpty ? "\(directory)/member/wal" : wal, of: directory, beside: try? backend.get())
        do {
            let saved = SavedState(beside: "\(directory)/member/snap", on: POSIXDisk())
            try readDatabase(database, backend, saved)
        } catch {
            isWhole = false
            lines.append(("database", "damaged: \(error)"))
            let checksums = ChecksumFile(beside: path, on: POSIXDisk())?.path
            lines.append(("keys", DamagedKeys.summary(ofDatabaseAt: path, checksums: checksums, on: POSIXDisk())))
        }
        lines.append(("checksums", Self.text(of: database.checksumOrigin ?? .missing)))
    }

    private static func text(of origin: ChecksumOrigin) -> String {
        switch origin {
        case .stored: "used: every page in use was compared with member/checksums"
        case .missing: "none yet; the next start makes them"
        case .outdated: "not used: another program has written the database; the next start makes new ones"
        case .corrupt: "not used: member/checksums is corrupt; the next start makes new ones"
        }
    }

    private mutating func readLog(_ path: String, of directory: String, beside backend: Backend?) {
        let disk = POSIXDisk()
        do {
            var snapshots = SnapshotDirectory(disk: disk, path: "\(directory)/member/snap")
            snapshots.setsDamageAside = false
            let found = try LogStart(log: path, snapshots: snapshots)
            for damage in found.damaged { lines.append(("snapshot", "damaged, an older one is used: \(damage)")) }
            let start = found.place
            let contents = try RestoredLog.read(path, from: found, disk: disk, applied: backend?.consistentIndex ?? 0)
            lastIndex = contents.entries.last?.index ?? start.index
            demands = LogDemands(contents.entries)
            if let record = found.recordWithoutFile, found.damaged.isEmpty, let backend,
                (try? snapshots.mayLackFile(of: record, beside: backend)) == true
            {
                lines.append(("snapshot", "at index \(record.index), without a file, as etcd 3.8 leaves it"))
            } else if found.recordWithoutFile?.index == start.index {
                isWhole = false
                lines.append(
                    ("snapshot", "damaged: it has no valid file, and the log does not continue from an older snapshot"))
            } else {
                lines.append(("snapshot", start.index > 0 ? "whole, at index \(start.index)" : "none yet"))
            }
            let tail = contents.tornTail == nil ? "" : ", and an incomplete record, which the next start removes"
            lines.append(
                (
                    "log",
                    "whole: \(contents.entries.count) entries up to index \(lastIndex), committed up to "
                        + "\(contents.hardState.commit), term \(contents.hardState.term)\(tail)"
                ))
            if contents.hardState.commit > lastIndex {
                isWhole = false
                lines.append(("log", "damaged: it ends before the commit index"))
            }
        } catch {
            isWhole = false
            let missing = "missing: there is no \(path); if the member uses --wal-dir, pass it"
            lines.append(("log", disk.exists(path) ? "damaged: \(error)" : missing))
        }
    }

    private mutating func readDatabase(_ database: Database, _ backend: Result<Backend, any Error>, _ saved: SavedState)
        throws
    {
        let contents = try SnapshotFile.Contents(database)
        let transaction = try database.beginRead()
        defer { transaction.close() }
        func number(_ key: [UInt8]) throws -> UInt64 {
            try transaction.bucket(BackendBucket.meta.name)?.get(key)?.reduce(0) { $0 << 8 | UInt64($1) } ?? 0
        }
        let applied = try number(MetaKey.consistentIndex)
        let share = contents.size > 0 ? database.sizeInUse * 100 / contents.size : 0
        lines.append(
            (
                "database",
                "whole: \(contents.keys) keys at revision \(contents.revision), \(NumberText.size(contents.size)) of which "
                    + "\(share) % are in use, applied up to index \(applied)"
            ))
        let findings = OfflineCheck.findings(in: try backend.get(), saved: saved)
        isWhole = isWhole && findings.isEmpty
        lines.append(
            (
                "store",
                findings.isEmpty
                    ? "whole: index, free pages and leases agree with every record"
                    : "damaged: \(findings.joined(separator: "; "))"
            ))
        for member in try members(transaction) { lines.append(("member", member)) }
        let format =
            contents.version.isEmpty
            ? try number(MetaKey.term) > 0 ? ClusterVersion.lowest : ClusterVersion(3, 4)
            : ClusterVersion(contents.version) ?? .server
        lines.append(("format", "that of etcd \(format.series)"))
        let cluster = try clusterVersion(transaction)
        if let cluster { lines.append(("cluster version", cluster.series)) }
        for minor in 4...ClusterVersion.server.minor {
            let version = ClusterVersion(3, minor)
            lines.append(("etcd \(version.series)", use(by: version, format: format, cluster: cluster)))
        }
    }

    private func members(_ transaction: ReadTransaction) throws -> [String] {
        var members: [String] = []
        guard var cursor = try transaction.bucket(BackendBucket.members.name)?.cursor() else { return [] }
        var next = try cursor.first()
        while let (key, value) = next {
            let id = String(decoding: key, as: UTF8.self)
            let member = value.flatMap { MemberJSON.member(Array($0)) }
            let name = member.map { $0.name.isEmpty ? "not started yet" : $0.name } ?? "unreadable"
            members.append("\(id) (\(name)) at \(member?.peerURLs.joined(separator: ",") ?? "?")")
            next = try cursor.next()
        }
        return members
    }

    private func clusterVersion(_ transaction: ReadTransaction) throws -> ClusterVersion? {
        guard let text = try transaction.bucket(BackendBucket.cluster.name)?.get(Applier.versionKey) else { return nil }
        return ClusterVersion(String(decoding: text, as: UTF8.self))
    }

    /// Whether a version can use the directory, and why not.
    private func use(by version: ClusterVersion, format: ClusterVersion, cluster: ClusterVersion?) -> String {
        if !isWhole { return "no: it is damaged" }
        if let cluster, version < cluster {
            let way = "`etcdctl downgrade enable \(version.series)` changes that"
            return "no: the cluster has version \(cluster.series); \(way)"
        }
        if let needed = demands?.minimum, version < needed {
            return "no: until the next snapshot, the log has entries that need \(needed.series) or later"
        }
        // etcd 3.4 ignores what 3.5 has added to the database.
        if version < format && !(format <= .lowest && cluster == version) {
            return version < .lowest
                ? "no: the database cannot be migrated to that version"
                : "after `etcdutl migrate --target-version \(version.series)`"
        }
        return "yes"
    }
}
