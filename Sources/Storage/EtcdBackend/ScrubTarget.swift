import EtcdBolt
import EtcdDisk

/// A backend's file, for the thread that runs its commits to verify between them. It follows defragmentations.
package struct ScrubTarget: Sendable {
    fileprivate let current: CurrentDatabase
    fileprivate let disk: any Disk
    fileprivate let path: String

    package var fileSize: Int { current.database.fileSize }

    /// Verifies about `bytes` from byte `offset` on, and returns where it stopped; nil once the backend's ``DamageRecord``
    /// has an entry, which is where its findings go.
    package func verify(from offset: Int, bytes: Int) -> Int? {
        guard current.damage.first == nil else { return nil }
        let database = current.database
        // The open file is still intact then, but the next start would not find it.
        if (try? database.isNamed(path, on: disk)) == false {
            current.damage.note(BackendError.corrupt(path: path, what: "the file was removed or replaced"))
            return nil
        }
        do {
            return try database.scrub(from: offset, bytes: bytes)
        } catch {
            _ = current.damage.noting(.bolt(error))
            return nil
        }
    }
}

extension Backend {
    package var scrubTarget: ScrubTarget { ScrubTarget(current: current, disk: disk, path: path) }
}
