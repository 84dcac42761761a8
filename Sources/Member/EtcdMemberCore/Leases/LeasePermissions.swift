import EtcdAPI
import EtcdApplier
import EtcdAuth

/// The permissions that depend on the keys of leases, which only the lessor knows.
struct LeasePermissions {
    private let applier: Applier
    private var isStandingIn = false

    init(_ core: MemberCore) { applier = core.applier }

    init(_ context: borrowing LoopContext) {
        applier = context.core.applier
        isStandingIn = context.isStandingIn
    }

    private var state: AuthState { isStandingIn ? applier.auth.publisher.latest : applier.auth.state }

    private func authorisation(of caller: Caller) -> Authorisation {
        guard isStandingIn else { return applier.authorisation(of: caller) }
        return Authorisation(state, caller: caller, keysOfLease: applier.lessor.keysForStandIn)
    }

    /// A caller must be allowed to read every key in a report: the leader may know more keys than this member did when the
    /// request arrived.
    func refusal(of caller: Caller, reading report: LeaseReport?) -> EtcdError? {
        refusal { () throws(EtcdError) in
            let state = state
            guard caller.revision == state.revision else { throw .authOldRevision }
            if state.isRoot(caller) { return }
            try report?.forEachKey { key throws(EtcdError) in try state.check(caller, .read, key) }
        }
    }

    /// Why `caller` may not attach a key to one of `leases`; nil when it may.
    func refusal(of caller: Caller, attachingTo leases: Set<Int64>) -> EtcdError? {
        refusal { () throws(EtcdError) in
            let walk = authorisation(of: caller)
            for lease in leases { try walk.checkLease(lease) }
        }
    }

    /// Why `caller` may not see the keys of `leases`; nil when it may.
    func refusal(of caller: Caller, readingKeysOf leases: some Sequence<Int64>) -> EtcdError? {
        refusal { () throws(EtcdError) in
            try state.requireUser(caller)
            let walk = authorisation(of: caller)
            for lease in leases { try walk.checkReading(ofLease: lease) }
        }
    }

    /// Why `caller` may not renew `lease`, which takes the permission to write all its keys; nil when it may.
    func refusal(of caller: Caller, renewing lease: Int64) -> EtcdError? {
        refusal { () throws(EtcdError) in
            try state.requireUser(caller)
            try authorisation(of: caller).checkLease(lease)
        }
    }

    private func refusal(_ check: () throws(EtcdError) -> Void) -> EtcdError? {
        guard state.isEnabled else { return nil }
        do throws(EtcdError) {
            try check()
            return nil
        } catch {
            return error
        }
    }
}
