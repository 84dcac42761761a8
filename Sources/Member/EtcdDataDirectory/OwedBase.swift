import EtcdDisk

/// The empty file `member/backup-base-owed`: the log alone no longer leads to this store, so a backup needs a base snapshot of it.
package struct OwedBase: Sendable {
    private let file: SmallFile

    package init(in member: String, on disk: any Disk) { file = SmallFile("backup-base-owed", in: member, on: disk) }

    package var exists: Bool { file.exists }

    package func record() throws(DiskError) { try file.write([]) }

    package func remove() throws(DiskError) { try file.remove() }
}
