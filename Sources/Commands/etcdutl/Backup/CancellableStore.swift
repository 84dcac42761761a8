import EtcdObjectStore
import EtcdThreads

/// Reads a store on other threads. Nothing interrupts a call into a mount that hangs, so a cancellation leaves that call behind.
final class CancellableStore: ObjectStore {
    /// Its thread has it until `hasReturned` is set, and the caller from then on.
    private final class Call<Value>: @unchecked Sendable {
        let body: () throws -> Value
        var result: Result<Value, any Error>?

        init(_ body: @escaping () throws -> Value) { self.body = body }
    }

    private final class Source: ByteSource {
        private let owner: CancellableStore
        private let source: any ByteSource

        init(_ owner: CancellableStore, _ source: any ByteSource) { (self.owner, self.source) = (owner, source) }

        func read() throws -> [UInt8]? { try owner.perform { [source] in try source.read() } }
    }

    private let store: any ObjectStore
    private let isCancelled: Latch
    private let timeout: Int?

    /// A call that takes `timeout` seconds cancels the store.
    init(_ store: any ObjectStore, timeout: Int? = nil) throws {
        (self.store, self.timeout, isCancelled) = (store, timeout, try Latch())
    }

    private func perform<Value>(_ body: @escaping () throws -> Value) throws(ObjectStoreError) -> Value {
        do {
            guard !isCancelled.isSet else { throw ObjectStoreError.cancelled }
            let (call, hasReturned) = (Call(body), try Latch())
            let work: @Sendable () -> Void = {
                call.result = Result { try call.body() }
                hasReturned.set()
            }
            if !ServiceThread.detach("store", work) { work() }
            if hasReturned.wait(or: isCancelled, milliseconds: timeout.map { $0 * 1_000 }), let result = call.result {
                return try result.get()
            }
            guard let timeout, !isCancelled.isSet else { throw ObjectStoreError.cancelled }
            cancel()
            // A call that can be cancelled returns at once, and tells whether it was the store that hung.
            var isSilence = !hasReturned.wait(milliseconds: 1_000)
            if !isSilence, case .failure(let error as ObjectStoreError) = call.result { isSilence = error.isSilence }
            throw ObjectStoreError(
                .transient, "a request to the store or for its credentials has made no progress for \(timeout) seconds",
                isSilence: isSilence)
        } catch {
            throw error as? ObjectStoreError ?? ObjectStoreError(.transient, "\(error)")
        }
    }

    func open(_ name: String) throws(ObjectStoreError) -> (any ByteSource)? {
        guard let source = try perform({ [store] in try store.open(name) }) else { return nil }
        return Source(self, source)
    }

    func list(prefix: String, after: String?, limit: Int) throws(ObjectStoreError) -> ObjectPage {
        try perform { [store] in try store.list(prefix: prefix, after: after, limit: limit) }
    }

    func create(_ name: String, _ bytes: [UInt8]) throws(ObjectStoreError) -> Creation { try store.create(name, bytes) }
    func upload(_ name: String) throws(ObjectStoreError) -> any ObjectUpload { try store.upload(name) }
    func delete(_ name: String) throws(ObjectStoreError) { try store.delete(name) }

    func cancel() {
        store.cancel()
        isCancelled.set()
    }
}
