import EtcdAPI
import EtcdConsensus
import EtcdMemberCore
import EtcdRPC
import Synchronization

/// Guards calls that require a member with a leader (metadata `hasleader: true`, which etcd's clients call
/// `WithRequireLeader`). ``LeaderAbsence`` says when they are refused and when open streams end.
final class LeaderRequirement: Sendable {
    private let streams = OpenStreams()
    /// ``LeaderAbsence/takesCalls``, which every call reads.
    private let isOpen = Atomic(false)

    /// `method`, which refuses calls that require a leader while there is none. As in etcd, one that was admitted may go on with its
    /// parts, so a lock's waiter outlasts an election.
    func guarding(_ method: Method) -> Method {
        switch method {
        case .unary(let body):
            return .unary { [self] call, message in
                if !takesCalls && !call.isPart && Self.isAsked(call.metadata) {
                    call.fail(Status(.noLeader))
                } else {
                    body(call, message)
                }
            }
        case .stream(let open):
            return .stream { [self] call in
                guard !call.isPart, Self.isAsked(call.metadata) else { return open(call) }
                guard takesCalls else {
                    call.finish(Status(.noLeader))
                    return RefusedStream()
                }
                return streams.add(open(call), of: call)
            }
        }
    }

    /// To be called at every tick and every change of the leader.
    func follow(_ absence: LeaderAbsence) {
        isOpen.store(absence.takesCalls, ordering: .relaxed)
        if absence.endsStreams { streams.endAll(with: Status(.noLeader)) }
    }

    private var takesCalls: Bool { isOpen.load(ordering: .relaxed) }

    private static func isAsked(_ metadata: Metadata) -> Bool { metadata.first("hasleader") == "true" }
}

/// A stream that was refused when it was opened.
final class RefusedStream: StreamHandler {
    func received(_ message: [UInt8]) {}
    func halfClosed() {}
    func cancelled(_ reason: CancelReason) {}
    func writable() {}
}
