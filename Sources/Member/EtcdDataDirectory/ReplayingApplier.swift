import EtcdApplier
import EtcdBackend
import EtcdDisk
import EtcdLease
import EtcdMVCC
import EtcdMembership
import EtcdStoreV2

extension Applier {
    /// The state machine in a saved database, to apply the entries after it outside any member. It builds no responses.
    package convenience init(replaying backend: Backend, on disk: any Disk, leases: LeaseConfiguration) throws {
        let cluster = try Cluster(id: 0, storedIn: backend)
        if let refusal = StartError(unlessServed: cluster.version) { throw refusal }
        let tree = KeyTree()
        cluster.replaceRecords(in: tree)
        try self.init(
            restoring: backend, saved: SavedIndex(disk: disk, path: backend.path + ".index"), leases: leases,
            publisher: nil, cluster: cluster, keyTree: tree, memberID: 0)
        leavesOthersUnanswered = true
    }
}
