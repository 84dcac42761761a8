import EtcdApplier
import EtcdBackend
import EtcdDisk
import EtcdLease
import EtcdMVCC
import EtcdMembership
import EtcdStoreV2

/// The consistency check for a stopped member: compares the saved state that its next start would trust with its
/// database.
package enum OfflineCheck {
    /// Describes what is wrong. `backend` is open for reading, and no file is changed.
    package static func findings(in backend: Backend, saved: SavedState) -> [String] {
        do {
            let leftovers = try saved.index.leftovers(in: backend)?.count ?? 0
            guard leftovers == 0 else {
                return [
                    "an earlier version has left \(leftovers) compacted records in the database; start this version on the "
                        + "directory as it is, which removes them"
                ]
            }
            let freeListAgrees = try saved.freeList.agrees(with: backend.database)
            let applier = try Applier(
                restoring: backend, saved: saved.index, leases: LeaseConfiguration(), publisher: nil,
                cluster: Cluster(id: 0), keyTree: KeyTree(), memberID: 0)
            var findings = applier.findings(appliedIndex: nil)
            if !freeListAgrees {
                findings.append("member/free does not match the database's free pages; remove that file")
            }
            return findings
        } catch {
            return ["\(error)"]
        }
    }
}
