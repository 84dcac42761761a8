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
        let response = try await line.take(lease: lease, value: Data()) { place -> V3lockpb_LockResponse? in
            do {
                guard let header = try await line.win(place) else { return nil }
                return .with { ($0.key, $0.header) = (place.key, header) }
            } catch {
                await line.leave(place)
                throw error
            }
        }
        guard let response else { throw Status(.unknown, "mutex: session is expired") }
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
