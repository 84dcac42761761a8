import EtcdAPI
import EtcdRPC
import FoundationEssentials

/// `v3lockpb.Lock`: named locks, each held for as long as a lease is alive.
package struct LockService: Sendable {
    private let waiting: WaitingCalls

    package init(waiting: WaitingCalls) {
        self.waiting = waiting
    }

    package var methods: [String: Method] {
        [
            EtcdMethod.lock.path: .unary { [waiting] call, message in
                waiting.run(call, message, waits: true) { try await Self.lock($0, $1) }
            },
            EtcdMethod.unlock.path: .unary { [waiting] call, message in
                waiting.run(call, message) { try await Self.unlock($0, $1) }
            },
        ]
    }

    private static func lock(
        _ request: V3lockpb_LockRequest, _ calls: CoordinationCalls
    ) async throws -> V3lockpb_LockResponse {
        let line = WaitingLine(of: request.name, calls: calls)
        let lease = try await calls.session(request.lease)
        var response = V3lockpb_LockResponse()
        response.key = line.keys.key(of: lease)
        var entry = Etcdserverpb_TxnRequest()
        entry.compare = [.isCreated(response.key, at: 0)]
        entry.success = [.put(response.key, Data(), lease: lease), .range(line.first)]
        // The session is already in line, or has the lock.
        entry.failure = [.get(response.key), .range(line.first)]
        let entered = try await calls.txn(entry)
        var created = entered.header.revision
        if !entered.succeeded, let own = entered.kvs(of: 0).first { created = own.createRevision }
        response.header = entered.header
        guard let owner = entered.kvs(of: 1).first, owner.createRevision != created else { return response }
        let header = try await withTaskCancellationHandler {
            do {
                return try await line.waitForTurn(of: response.key, created: created)
            } catch {
                // Before the client hears of it, since it may retry on another member.
                if !Task.isCancelled, !calls.isUnderAuth { _ = try? await calls.leave(response.key, created: created) }
                throw error
            }
        } onCancel: { [key = response.key, created] in
            calls.giveUp(key, created: created)
        }
        guard let header else { throw Status(.unknown, "mutex: session is expired") }
        response.header = header
        return response
    }

    private static func unlock(
        _ request: V3lockpb_UnlockRequest, _ calls: CoordinationCalls
    ) async throws -> V3lockpb_UnlockResponse {
        var response = V3lockpb_UnlockResponse()
        response.header = try await calls.delete(request.key).header
        return response
    }
}

extension Etcdserverpb_TxnResponse {
    /// The pairs that the operation at `index`, a range, has found.
    func kvs(of index: Int) -> [Mvccpb_KeyValue] {
        responses.indices.contains(index) ? responses[index].responseRange.kvs : []
    }
}
