import EtcdClient
import EtcdMessages
import EtcdRPC
import EtcdWireFormat

/// Serves linearizable reads of single keys from memory: the proxy owns the keys it has read, and every write through a
/// leasing proxy first revokes that ownership. Only for clients without a token, since the proxy has no user to own
/// keys as.
final class LeasingReads: Sendable {
    private let etcd: Etcd
    private let prefix: String
    private let cache: Etcd.LeasingCache

    /// Records ownership under `prefix`.
    init(_ etcd: Etcd, prefix: String) {
        self.etcd = etcd
        self.prefix = prefix
        cache = etcd.leasingCache(prefix)
    }

    /// An empty replacement, which owns no keys.
    func withoutOwnedKeys() -> LeasingReads { LeasingReads(etcd, prefix: prefix) }

    /// Responds to `call` if the request is for the current value of a single key.
    func answer(_ call: UnaryCall, _ request: RangeRequest) -> Bool {
        var plain = RangeRequest(key: request.key)
        plain.sortOrder = request.sortOrder
        plain.sortTarget = request.sortTarget
        plain.limit = request.limit
        guard request == plain, !request.key.isEmpty else { return false }
        run(call) { [cache] in
            let (pair, header) = try await cache.find(Etcd.Bytes(request.key))
            var writer = WireWriter()
            if let pair {
                writer.alwaysBytes(2, pair.encoded)
                writer.int64(4, 1)
            }
            return (writer.bytes, header)
        } finish: { reply, _ in
            reply
        } failed: {
            call.fail($0)
        }
        return true
    }

    /// Writes, then responds to `call` with `finish` applied to the response and its revision, or calls `failed`. Both
    /// run on the call's event loop.
    func write(
        _ call: UnaryCall, _ operation: RequestOp, _ keys: [WatchedKeys],
        finish: @escaping @Sendable (_ reply: [UInt8], _ revision: Int) throws -> [UInt8],
        failed: @escaping @Sendable (Status) -> Void
    ) {
        run(call) { [cache] in
            let ranges = keys.map { Etcd.KeyRange(key: $0.key, rangeEnd: $0.rangeEnd) }
            return try await cache.perform(operation, writing: ranges)
        } finish: {
            try finish($0, $1)
        } failed: {
            failed($0)
        }
    }

    private func run(
        _ call: UnaryCall, _ body: @escaping @Sendable () async throws -> ([UInt8], Etcd.ResponseHeader),
        finish: @escaping @Sendable ([UInt8], Int) throws -> [UInt8],
        failed: @escaping @Sendable (Status) -> Void
    ) {
        let task = Task {
            do {
                let (reply, header) = try await body()
                call.eventLoop.execute {
                    do {
                        call.respond(EncodedHeader(header).field + (try finish(reply, header.revision)))
                    } catch {
                        call.fail(Status(error))
                    }
                }
            } catch {
                let status = Status(error)
                call.eventLoop.execute { failed(status) }
            }
        }
        call.onCancel { _ in task.cancel() }
    }
}
