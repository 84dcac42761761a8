import EtcdApplier
import EtcdBackend
import EtcdLease
import EtcdMVCC
import EtcdMembership
import EtcdStoreV2

extension Applier {
    /// The state machine that `backend` holds.
    convenience init(
        restoring backend: Backend, saved: SavedIndex, leases: LeaseConfiguration, publisher: StorePublisher?,
        cluster: Cluster, keyTree: KeyTree, memberID: UInt64
    ) throws {
        // Leases come before the store, because keys are attached to them.
        let lessor = Lessor(configuration: leases, storage: BackendLeases(backend))
        try lessor.restore(try backend.all(.lease))
        let store = try Store(backend: backend, publisher: publisher, saved: saved)
        for (key, lease) in store.takeRestoredLeases() where lessor.contains(lease) {
            try lessor.attach(id: lease, key: key)
        }
        try self.init(
            backend: backend, store: store, lessor: lessor, cluster: cluster, keyTree: keyTree, memberID: memberID)
    }
}

/// The `lease` bucket, as the lessor writes it.
private final class BackendLeases: LeaseStorage {
    private let backend: Backend

    init(_ backend: Backend) {
        self.backend = backend
    }

    func put(id: Int64, record: [UInt8]) {
        backend.put(.lease, LeaseRecord.key(of: id), record)
    }

    func delete(id: Int64) {
        backend.delete(.lease, LeaseRecord.key(of: id))
    }
}
