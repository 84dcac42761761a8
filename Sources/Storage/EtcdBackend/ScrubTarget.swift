import EtcdBolt
import EtcdDisk

/// A backend's file, for the thread that runs its commits to verify between them. It follows defragmentations.
package struct ScrubTarget: Sendable {
    fileprivate let current: CurrentDatabase
    fileprivate let disk: any Disk
    fileprivate let path: String

    /// What the next start would miss. None of it is damage: the open file is intact, and may be the last copy.
    package enum Absence: Sendable {
        /// The file was removed from a directory that is still this backend's.
        case file
        /// Another file has its name, or the directory was moved or removed, as for a restore.
        case place
        /// The file of checksums could not be written.
        case checksums
    }

    package var fileSize: Int { current.database.fileSize }

    package var absence: Absence? {
        let database = current.database
        guard (try? database.isNamed(path, on: disk)) == false else {
            return database.storesChecksums ? nil : .checksums
        }
        return disk.exists(path) || database.hasLostChecksumFile ? .place : .file
    }

    /// Writes the file of checksums if that is what is absent.
    package func storeMissingChecksums() { if absence == .checksums { current.database.storeMissingChecksums() } }

    /// Verifies about `bytes` from byte `offset` on, and returns where it stopped; nil once the backend's ``DamageRecord``
    /// has an entry, which is where its findings go.
    package func verify(from offset: Int, bytes: Int) -> Int? {
        guard current.damage.first == nil else { return nil }
        do {
            return try current.database.scrub(from: offset, bytes: bytes)
        } catch {
            _ = current.damage.noting(.bolt(error))
            return nil
        }
    }
}

extension Backend {
    package var scrubTarget: ScrubTarget { ScrubTarget(current: current, disk: disk, path: path) }
}
