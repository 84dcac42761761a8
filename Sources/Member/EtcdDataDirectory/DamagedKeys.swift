import EtcdBackend
import EtcdBolt
import EtcdDisk
import EtcdGoText
import EtcdWireFormat

/// What the corruption of a database means for its keys.
package struct DamagedKeys {
    /// The last change of a key that is left, whole or in part.
    struct LastChange {
        enum Condition { case intact, corrected, torn }

        var revision: RevisionKey
        var condition: Condition
        /// The gaps before it. One behind it may hide a later change.
        var gaps: Int
    }

    /// A log line names this many keys, and this many bytes of each.
    private static let (namedKeys, namedBytes) = (20, 200)

    package let hasChecksums: Bool
    /// The bytes that had changed alone in their sector, so that its checksum tells what they were.
    package private(set) var correctedBytes = 0
    /// The places where changes are lost together with the names of their keys.
    package private(set) var gaps = 0
    /// The other buckets that have lost records; nil stands for the list of buckets.
    package private(set) var damagedBuckets: Set<[UInt8]?> = []
    package private(set) var consistentIndex: UInt64?
    private(set) var lastChanges: [[UInt8]: LastChange] = [:]
    private(set) var newestRevision: Int64 = 1
    private var tornChanges = 0

    init(_ file: inout DamagedFile) {
        hasChecksums = file.hasChecksums
        file.walk { bucket, item in
            if bucket == BackendBucket.key.name { return take(item) }
            guard case .record(let key, let value, _) = item else {
                damagedBuckets.insert(bucket)
                return
            }
            guard bucket == BackendBucket.meta.name else { return }
            if key == MetaKey.consistentIndex { consistentIndex = value.reduce(0) { $0 << 8 | UInt64($1) } }
            if key == MetaKey.scheduledCompactRevision, let mark = value.withUnsafeBytes({ RevisionKey($0) }) {
                newestRevision = max(newestRevision, mark.main)
            }
        }
        correctedBytes = file.correctedBytes
    }

    private mutating func take(_ item: DamagedFile.Item) {
        switch item {
        case .record(let key, let value, let isCorrected):
            take(key, value, isCorrected ? .corrected : .intact)
        case .torn(let key, let prefix):
            tornChanges += 1
            take(key, prefix, .torn)
        case .gap: gaps += 1
        }
    }

    private mutating func take(_ key: [UInt8], _ value: [UInt8], _ condition: LastChange.Condition) {
        guard let revision = key.withUnsafeBytes({ RevisionKey($0) }) else { return gaps += 1 }
        newestRevision = max(newestRevision, revision.main)
        // The empty change by which a restore raises the revision has no key.
        if value.isEmpty && condition != .torn { return }
        guard let name = Self.name(in: value) else { return gaps += 1 }
        lastChanges[name] = LastChange(revision: revision, condition: condition, gaps: gaps)
    }

    /// The key of a stored key-value, which comes first in it.
    static func name(in value: [UInt8]) -> [UInt8]? {
        value.withUnsafeBytes { bytes in
            var reader = WireReader(bytes)
            guard let tag = try? reader.next(), tag.field == 1 else { return nil }
            return (try? reader.bytes(tag)).map { [UInt8]($0) }
        }
    }

    private func keys(where isWanted: (LastChange) -> Bool) -> [[UInt8]] {
        lastChanges.filter { !$0.value.revision.isTombstone && isWanted($0.value) }.keys
            .sorted { $0.lexicographicallyPrecedes($1) }
    }

    /// Whether every record is as it was written, once the changed bytes are corrected.
    package var isComplete: Bool { gaps == 0 && tornChanges == 0 && damagedBuckets.isEmpty }
    /// Whether keys may be gone that ``lost`` cannot name.
    package var mayLackNames: Bool { gaps > 0 || damagedBuckets.contains(nil) || !hasChecksums }
    /// The keys whose current value has a changed byte that can be corrected.
    package var corrected: [[UInt8]] { keys { $0.condition == .corrected } }
    /// The keys whose current value is lost.
    package var lost: [[UInt8]] { keys { $0.condition == .torn } }
    /// The keys that a lost change may have overwritten or deleted.
    package var uncertain: [[UInt8]] { keys { $0.condition != .torn && $0.gaps < gaps } }

    /// The names of ``damagedBuckets``, for people.
    package var damagedBucketNames: [String] {
        damagedBuckets.map { $0.map { GoQuote.quoted($0) } ?? "the list of buckets" }.sorted()
    }

    /// One line about the affected keys of the database at `path`, whose checksums are at `checksums`. Reads all of it.
    package static func summary(ofDatabaseAt path: String, checksums: String?, on disk: any Disk) -> String {
        guard let file = try? disk.open(path, .read) else { return "all keys are affected: the file cannot be opened" }
        defer { file.close() }
        guard var damaged = try? DamagedFile(file, checksums: checksums.map { ChecksumFile(disk: disk, path: $0) })
        else { return "all keys are affected: the file has no valid meta page" }
        let found = DamagedKeys(&damaged)
        let affected = found.lost + found.corrected
        var parts: [String] = []
        if !affected.isEmpty {
            let names = affected.prefix(namedKeys).map { GoQuote.quoted($0.prefix(namedBytes)) }.joined(separator: ", ")
            let more = affected.count > namedKeys ? " and \(affected.count - namedKeys) more" : ""
            parts.append("affected keys: \(names)\(more)")
        }
        if found.gaps > 0 {
            parts.append(
                "changes are lost with the names of their keys, so \(found.uncertain.count) keys may be outdated, "
                    + "and others gone")
        }
        if !found.damagedBuckets.isEmpty {
            parts.append("records are lost in \(found.damagedBucketNames.joined(separator: ", "))")
        }
        if parts.isEmpty {
            parts.append(
                found.hasChecksums ? "no key's current value is affected" : "no checksums tell which keys are affected")
        }
        return (parts + ["`etcdutl salvage` saves what is intact"]).joined(separator: "; ")
    }
}
