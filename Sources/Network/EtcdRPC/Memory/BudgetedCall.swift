import NIOCore

/// A call that can wait its turn in a budget.
package protocol BudgetedCall: Sendable {
    /// A number for the connection that the call came on.
    var connectionNumber: UInt64 { get }

    /// Follows the response on a link that it shares with other streams; nil if it has its link to itself.
    func followLink() -> LinkProgress?

    /// Calls `body` on the call's event loop when `count` bytes of `budget` are granted; at once if there is room, and
    /// never if the call ends first. Only on that event loop, and for one claim at a time.
    func wait(for count: Int, of budget: SharedBudget, _ body: @escaping (SharedBudget.Claim) -> Void)
}

/// The claim that a call is waiting with.
protocol ClaimHolder: AnyObject {
    var awaited: SharedBudget.Claim? { get set }
}

extension ClaimHolder {
    func wait(
        for count: Int, of budget: SharedBudget, connection: UInt64, user: () -> UInt64, on eventLoop: any EventLoop,
        _ body: @escaping (SharedBudget.Claim) -> Void
    ) {
        let claim = budget.claim(count, for: connection, user: user, on: eventLoop) { [self] in
            if let claim = awaited.take() { body(claim) }
        }
        if claim.isGranted { body(claim) } else { awaited = claim }
    }
}

extension CallCarrier {
    var connectionNumber: UInt64 {
        switch self {
        case .stream(let stream): stream.connection.number
        case .local(let call): Server.connectionNumber(of: call.peer)
        }
    }

    fileprivate func followLink() -> LinkProgress? {
        switch self {
        case .stream(let stream): LinkProgress(stream)
        case .local(let call): call.link.map(LinkProgress.init)
        }
    }

    var user: UInt64 { server.configuration.user?(UnaryCall(carrier: self)) ?? 0 }

    fileprivate func wait(for count: Int, of budget: SharedBudget, _ body: @escaping (SharedBudget.Claim) -> Void) {
        let holder: any ClaimHolder
        let loop: EventLoopContext
        switch self {
        case .stream(let stream):
            guard !stream.isFinished else { return }
            (holder, loop) = (stream, stream.connection.loop)
        case .local(let call):
            guard !call.isFinished else { return }
            (holder, loop) = (call, call.loop)
        }
        holder.wait(for: count, of: budget, connection: connectionNumber, user: { user }, on: eventLoop) { claim in
            // What the call does now joins the requests of this turn.
            loop.noteDispatch()
            body(claim)
        }
    }
}

extension UnaryCall: BudgetedCall {
    package func followLink() -> LinkProgress? { carrier.followLink() }

    package var connectionNumber: UInt64 { carrier.connectionNumber }

    package func wait(for count: Int, of budget: SharedBudget, _ body: @escaping (SharedBudget.Claim) -> Void) {
        carrier.wait(for: count, of: budget, body)
    }

    /// Whether a response may be built and sent right now, without a claim. Only on `eventLoop`.
    /// - Parameter size: its length, which is asked for only when memory is short.
    package func hasRoom(in memory: ResponseMemory, for size: () -> Int) -> Bool {
        memory.budget.hasRoom(for: connectionNumber) || size() <= RequestMemory.smallMessage
    }

    /// Stops counting the request, for a call that may last for hours and is bounded otherwise. Only on `eventLoop`.
    package func releaseRequest() {
        switch carrier {
        case .stream(let stream): stream.releaseRequest()
        case .local(let call): call.request = nil
        }
    }
}

extension StreamCall: BudgetedCall {
    package func followLink() -> LinkProgress? { carrier.followLink() }

    package var connectionNumber: UInt64 { carrier.connectionNumber }

    package func wait(for count: Int, of budget: SharedBudget, _ body: @escaping (SharedBudget.Claim) -> Void) {
        carrier.wait(for: count, of: budget, body)
    }
}

extension HTTPCall: BudgetedCall {
    package func followLink() -> LinkProgress? { (exchange as? ServerStream).map(LinkProgress.init) }

    package var connectionNumber: UInt64 { Server.connectionNumber(of: request.peer) }

    package func wait(for count: Int, of budget: SharedBudget, _ body: @escaping (SharedBudget.Claim) -> Void) {
        exchange.wait(for: count, of: budget, connection: connectionNumber, user: { 0 }, on: eventLoop, body)
    }
}

extension Server {
    /// The number of the connection from `peer`, by which calls that are made for a client find its account.
    static func connectionNumber(of peer: String) -> UInt64 { UInt64(truncatingIfNeeded: peer.hashValue) }

    /// The number for a new connection. The clients of a Unix domain socket have no addresses of their own.
    static func newConnectionNumber(of peer: String) -> UInt64 {
        peer.contains(":") ? connectionNumber(of: peer) : .random(in: 1 ... .max)
    }
}
