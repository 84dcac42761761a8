import EtcdDisk

/// The empty file `member/backup-base-owed`: the store was repaired, and the backup has no base snapshot of it yet.
package struct OwedBase: Sendable {
    private let file: SmallFile

    package init(in member: String, on disk: any Disk) { file = SmallFile("backup-base-owed", in: member, on: disk) }

    package var exists: Bool { file.exists }

    package func record() throws(DiskError) { try file.write([]) }

    package func remove() throws(DiskError) { try file.remove() }
}
