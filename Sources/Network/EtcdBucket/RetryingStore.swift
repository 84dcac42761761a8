import EtcdInvariants
import EtcdObjectStore
import Synchronization

/// Repeats the reads of a store that fails for a while, so that a restore does not lose an hour's work. A store that has never
/// responded fails at once: its URL may be wrong. One that refuses what it has served before is failing, whatever it says.
package final class RetryingStore: ObjectStore {
    /// How long one call is repeated: longer than a store takes to restart or fail over.
    package static let defaultTimeout = Duration.seconds(900)

    private let store: any ObjectStore
    private let timeout: Duration
    private let pause: Duration
    private let isProbed: Bool
    private let warn: @Sendable (ObjectStoreError) -> Void
    private let cancellation = Cancellation()
    private let hasResponded = Atomic(false)
    private let firstServed = Mutex<String?>(nil)

    /// `warn` is called at the first failure of each call that is repeated.
    /// - Parameter isProbed: whether the store is known to be at this address, so that silence is retried from the first call on.
    package init(
        _ store: any ObjectStore, timeout: Duration = defaultTimeout, pause: Duration = .seconds(2),
        isProbed: Bool = false,
        warn: @escaping @Sendable (ObjectStoreError) -> Void
    ) {
        (self.store, self.timeout, self.pause, self.warn) = (store, timeout, pause, warn)
        self.isProbed = isProbed
    }

    /// Only the caller knows whether a write can be repeated, so it must ask for that.
    package func repeating<Value>(_ call: () throws -> Value) throws(ObjectStoreError) -> Value {
        var failingSince: ContinuousClock.Instant?
        var (servedOthers, isSilent) = (false, true)
        while true {
            do {
                let value = try call()
                hasResponded.store(true, ordering: .relaxed)
                return value
            } catch {
                var failure = error as? ObjectStoreError ?? ObjectStoreError(.permanent, "\(error)")
                isSilent = isSilent && failure.isSilence
                failure.isSilence = isSilent
                if failure.isOutage || isProbed && failure.isSilence { hasResponded.store(true, ordering: .relaxed) }
                let since = failingSince ?? .now
                guard failure.kind != .cancelled, hasResponded.load(ordering: .relaxed) else { throw failure }
                guard since.duration(to: .now) < timeout else {
                    if servesOthers() { failure.kind = .permanent }
                    throw failure
                }
                // It takes two refusals, since the store may have come back just after the first.
                let servedBefore = exchange(&servedOthers, with: failure.kind == .permanent && servesOthers())
                if servedOthers {
                    if servedBefore { throw failure }
                    continue
                }
                if failingSince == nil { warn(failure) }
                failingSince = since
                cancellation.sleep(pause)
            }
        }
    }

    private func servesOthers() -> Bool {
        do {
            if let name = firstServed.withLock({ $0 }) { _ = try store.open(name) }
            _ = try store.list(prefix: "", after: nil, limit: 1)
            return true
        } catch {
            return false
        }
    }

    package func open(_ name: String) throws(ObjectStoreError) -> (any ByteSource)? {
        guard let source = try repeating({ try store.open(name) }) else { return nil }
        firstServed.withLock { $0 = $0 ?? name }
        return Source(self, name, source)
    }

    package func list(prefix: String, after: String?, limit: Int) throws(ObjectStoreError) -> ObjectPage {
        try repeating { try store.list(prefix: prefix, after: after, limit: limit) }
    }

    package func create(_ name: String, _ bytes: [UInt8]) throws(ObjectStoreError) -> Creation {
        try store.create(name, bytes)
    }
    package func upload(_ name: String) throws(ObjectStoreError) -> any ObjectUpload { try store.upload(name) }
    package func delete(_ name: String) throws(ObjectStoreError) { try store.delete(name) }

    package func cancel() {
        store.cancel()
        cancellation.cancel()
    }

    /// Unless its source can resume, opens the object again after a failure, and passes over what it has delivered. Objects never change.
    private final class Source: ByteSource {
        private let owner: RetryingStore
        private let name: String
        private var source: (any ByteSource)?
        private var (delivered, position) = (0, 0)

        init(_ owner: RetryingStore, _ name: String, _ source: any ByteSource) {
            (self.owner, self.name, self.source) = (owner, name, source)
        }

        func read() throws -> [UInt8]? { try owner.repeating(readOnce) }

        private func readOnce() throws -> [UInt8]? {
            if source == nil { position = 0 }
            guard let open = try source.take() ?? owner.store.open(name) else {
                throw ObjectStoreError(.permanent, "\(name) was removed while it was read")
            }
            defer { if open.canResume { source = open } }
            while let chunk = try open.read() {
                position += chunk.count
                guard position > delivered else { continue }
                invariant(position - delivered <= chunk.count, "a resumed read passes over bytes")
                defer { (delivered, source) = (position, open) }
                return Array(chunk.suffix(position - delivered))
            }
            source = open
            return nil
        }
    }
}
