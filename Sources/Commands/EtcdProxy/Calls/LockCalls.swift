import EtcdAPI
import EtcdClient
import EtcdMessages
import EtcdRPC
import SwiftProtobuf

/// `Lock` and `Campaign` wait at a member, which takes them out of the line if the proxy ends.
final class LockCalls: @unchecked Sendable {
    private let calls: PassedCalls
    private let prefix: [UInt8]

    init(_ calls: PassedCalls, _ keyspace: Keyspace?) {
        self.calls = calls
        prefix = keyspace?.prefix ?? []
    }

    var methods: [String: Method] {
        let prefix = prefix
        return [
            EtcdMethod.lock.path: forwarding(.lock) { (request: inout V3lockpb_LockRequest) in
                request.name.insert(contentsOf: prefix, at: request.name.startIndex)
            } answer: { (response: inout V3lockpb_LockResponse) in
                response.key = response.key.dropFirst(prefix.count)
            },
            EtcdMethod.campaign.path: forwarding(.campaign) { (request: inout V3electionpb_CampaignRequest) in
                request.name.insert(contentsOf: prefix, at: request.name.startIndex)
            } answer: { (response: inout V3electionpb_CampaignResponse) in
                response.leader.name = response.leader.name.dropFirst(prefix.count)
                response.leader.key = response.leader.key.dropFirst(prefix.count)
            },
        ]
    }

    private func forwarding<Request: SwiftProtobuf.Message, Response: SwiftProtobuf.Message>(
        _ method: EtcdMethod, ask: @escaping @Sendable (inout Request) -> Void,
        answer: @escaping @Sendable (inout Response) -> Void
    ) -> Method {
        .unary { [self] call, message in
            guard let request = try? Self.changing(message, ask) else {
                return call.fail(Status(.internal, "grpc: error unmarshalling request"))
            }
            do {
                try wait(method, request, for: call) { try Self.changing($0, answer) }
            } catch {
                call.fail(Status(error))
            }
        }
    }

    private static func changing<Value: SwiftProtobuf.Message>(_ bytes: [UInt8], _ change: (inout Value) -> Void) throws
        -> [UInt8]
    {
        var value = try Value(serializedBytes: bytes)
        change(&value)
        return try value.serializedBytes()
    }

    /// On the connections for streams, so that no number of waiters holds up the call that would let them go on.
    private func wait(
        _ method: EtcdMethod, _ request: [UInt8], for call: UnaryCall, answer: @escaping ([UInt8]) throws -> [UInt8]
    ) throws {
        if let refusal = calls.refusal(ofSending: request) { throw refusal }
        let slot = try calls.upstream.slot(for: calls.upstream.shares[call.peer])
        call.releaseRequest()
        let forwarded = slot.forwarder.call(
            method, request, fields: Caller(call.metadata).fields, isRepeatable: false, deadline: call.deadline
        ) { result in
            slot.release()
            do { call.respond(try answer(result.get())) } catch { call.fail(Status(error)) }
        }
        slot.forwarder.flush()
        call.onCancel { _ in forwarded.cancel() }
    }
}
