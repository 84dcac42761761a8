import EtcdObjectStore

/// Stands for a store that could not be opened: each call fails with the reason.
final class UnopenedStore: ObjectStore {
    private let reason: ObjectStoreError

    init(_ reason: any Error) { self.reason = ObjectStoreError(.permanent, "\(reason)") }

    func open(_ name: String) throws(ObjectStoreError) -> (any ByteSource)? { throw reason }
    func list(prefix: String, after: String?, limit: Int) throws(ObjectStoreError) -> ObjectPage { throw reason }
    func create(_ name: String, _ bytes: [UInt8]) throws(ObjectStoreError) -> Creation { throw reason }
    func upload(_ name: String) throws(ObjectStoreError) -> any ObjectUpload { throw reason }
    func delete(_ name: String) throws(ObjectStoreError) { throw reason }
    func cancel() {}
}
