import EtcdAuth
import EtcdBackend
import EtcdLease
import EtcdMVCC

extension Applier {
    /// Reads all that a start reads in `backend`, and every page, and throws what is wrong. Nothing is kept, so it takes little
    /// memory. `backend` is not to be committed afterwards.
    package static func check(_ backend: Backend) throws {
        // First, since it triggers read-ahead.
        try Store.checkHistory(in: backend)
        try backend.checkPages()
        for bucket in BackendBucket.allCases where bucket != .key {
            let records = try backend.all(bucket)
            guard bucket == .lease else { continue }
            try Lessor(configuration: LeaseConfiguration(), storage: NoLeaseStorage()).restore(records)
        }
        _ = try AlarmStore(backend: backend)
        _ = try AuthStore(backend: backend)
    }
}

private final class NoLeaseStorage: LeaseStorage {
    func put(id: Int64, record: [UInt8]) {}
    func delete(id: Int64) {}
}
