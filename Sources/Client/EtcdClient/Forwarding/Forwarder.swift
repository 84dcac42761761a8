package import EtcdMessages
package import NIOCore
internal import NIOPosix

/// Passes the calls of other programs on to the cluster, as they are: etcd's proxy is built on it. Belongs to the client's event loop.
package final class Forwarder: @unchecked Sendable {
    /// How often a read is tried before whoever asked hears of the failure. It will try again itself.
    private static let attempts = 5
    /// How long a call waits for a member that can be reached. A restarted one is back by then.
    private static let patience = TimeAmount.seconds(3)
    private static let checkInterval = TimeAmount.milliseconds(500)

    private let owner: EngineOwner
    var engine: Engine { owner.engine }

    /// Forwards over the connections of `etcd`, which must have no user: every caller brings a token of its own.
    package init(_ etcd: Etcd) {
        owner = etcd.owner
        eventLoop = owner.engine.configuration.eventLoop ?? MultiThreadedEventLoopGroup.singleton.next()
        eventLoop.scheduleRepeatedTask(initialDelay: Self.checkInterval, delay: Self.checkInterval) {
            [weak owner] task in
            guard let owner else { return task.cancel() }
            owner.engine.calls.expireWaiting(since: .now() - Self.patience)
        }
    }

    package let eventLoop: any EventLoop

    /// How many members calls go to in turn.
    package var endpointCount: Int { engine.endpointCount }

    /// Sends what has been forwarded since the last time.
    package func flush() { engine.flush() }

    /// Makes a call with one reply. Its head has `fields` besides the connection's.
    /// - Parameters:
    ///   - isRepeatable: whether it changes nothing, so that another member may be asked.
    ///   - deadline: when whoever asked stops waiting.
    @discardableResult
    package func call(
        _ method: EtcdMethod, _ request: [UInt8], fields: [(String, String)], isRepeatable: Bool,
        deadline: NIODeadline? = nil, _ completion: @escaping (Result<[UInt8], any Error>) -> Void
    ) -> ForwardedCall {
        let call = prepare(method, request, fields: fields, isRepeatable: isRepeatable, deadline: deadline)
        call.start(completion)
        return ForwardedCall(call: call)
    }

    func prepare(
        _ method: EtcdMethod, _ request: [UInt8], fields: [(String, String)], isRepeatable: Bool, deadline: NIODeadline?
    ) -> Call {
        let plan = RetryPlan(
            isRepeatable: isRepeatable, canRenewToken: false,
            requiresLeader: fields.contains { $0 == leaderRequirement[0] }, attempts: Self.attempts)
        return Call(method, request, fields: fields, plan: plan, deadline: deadline ?? .distantFuture, engine: engine)
    }
}

/// A call that is under way.
package struct ForwardedCall {
    let call: Call

    /// Whoever asked has given up.
    package func cancel() { call.cancel() }
}
