import EtcdAPI
import EtcdAuth
import EtcdMemberCore
import EtcdRPC
import NIOCore

/// Checks of tokens and permissions that may need a linearizable read first.
///
/// Nothing is proposed that this member would refuse when applying it, because older releases of etcd carry out some of that.
extension RequestBatchers {
    /// Runs `body` on the call's event loop once it is known whether the call's token is valid. That is at once, except
    /// for a client that has just logged in at another member.
    ///
    /// A client gets its token only after the token's log entry is applied where it logged in. So if this member still
    /// does not know the token after it has applied everything that was committed when the call arrived, the token was
    /// never issued. This takes one linearizable read, which all calls of that moment share, whatever index their
    /// tokens name: made-up tokens delay no other calls. A read that fails proves nothing, so `body` gets its error.
    func whenTokenIsKnown(
        _ call: some Identifiable, retrying retry: @autoclosure () -> ReadRetry = .outages,
        _ body: @escaping @Sendable (EtcdError?) -> Void
    ) {
        guard authority.isAhead(call) else { return body(nil) }
        readLinearizably(for: call, retrying: retry()) { [self] view in
            if case .failure(let error) = view { return body(error) }
            body(nil)
            self[call.eventLoop].flush()
        }
    }

    /// Runs `body` if `check` accepts the caller of `call`; otherwise the call fails. If the state applied here refuses
    /// the caller, it is checked again with everything committed by now. So a member that is behind refuses no caller
    /// to whom another member has just given the permission.
    ///
    /// Call this on the call's event loop, where `body` runs too.
    func admit(
        _ call: UnaryCall, _ check: @escaping @Sendable (AuthState, Caller) throws(EtcdError) -> Void,
        _ body: @escaping @Sendable () -> Void
    ) {
        guard authority.isEnabled else { return body() }
        do throws(EtcdError) {
            try authority.permit(call, isLast: false, check)
            return body()
        } catch {
            // As in etcd, a caller without credentials learns that it needs some, even when there is no quorum to ask.
            if error == .userEmpty && !authority.knowsLeader { return call.fail(Status(error)) }
        }
        readLinearizably(for: call) { [self] view in
            do throws(EtcdError) {
                if case .failure(let error) = view { throw error }
                try authority.permit(call, check)
                body()
                self[call.eventLoop].flush()
            } catch {
                call.fail(Status(error))
            }
        }
    }

    /// The same for a call that attaches keys to `leases`, or revokes them. That takes the permission to write all their keys, which
    /// only the lessor knows.
    func admit(
        _ call: UnaryCall, using leases: Set<Int64>, isCurrent: Bool = false, _ body: @escaping @Sendable () -> Void
    ) {
        guard authority.isEnabled, !leases.isEmpty else { return body() }
        call.answering {
            let caller = try authority.waitingCaller(of: call) ?? .nobody
            guard !authority.publisher.latest.isRoot(caller) else { return body() }
            member.ask(
                .checkAttaching(leases: leases, caller: caller) { [self] refusal in
                    call.eventLoop.execute { [self] in
                        defer { self[call.eventLoop].flush() }
                        guard let refusal else { return body() }
                        guard !isCurrent else { return call.fail(Status(refusal)) }
                        readLinearizably(for: call) { [self] view in
                            if case .failure(let error) = view { return call.fail(Status(error)) }
                            admit(call, using: leases, isCurrent: true, body)
                            self[call.eventLoop].flush()
                        }
                    }
                })
        }
    }
}
