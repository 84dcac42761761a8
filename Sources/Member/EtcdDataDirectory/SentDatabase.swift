import EtcdApplier
import EtcdBackend
import EtcdBolt
import EtcdDisk

/// A database that has come with a leader's snapshot.
package enum SentDatabase {
    /// Throws unless this member could continue from the file at `path` as the state at `index`. It is called before
    /// Raft sees the snapshot: once the log has recorded that, the member's own database is useless.
    package static func check(_ path: String, index: UInt64, on disk: any Disk) throws {
        let backend = try Backend(
            disk: disk, path: path, options: BackendOptions(database: DatabaseOptions(readOnly: true)))
        defer { backend.close() }
        guard backend.consistentIndex >= index else {
            throw SnapshotInstallationError(
                description: "the database has applied entries up to index \(backend.consistentIndex) only")
        }
        try Applier.check(backend)
    }
}
