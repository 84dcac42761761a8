import EtcdAPI
import EtcdApplier
import EtcdAuth

/// The permissions that depend on the keys of leases, which only the lessor knows.
struct LeasePermissions {
    private let applier: Applier

    init(_ core: MemberCore) { applier = core.applier }

    /// A caller must be allowed to read every key in a report: the leader may know more keys than this member did when the
    /// request arrived.
    func refusal(of caller: Caller, reading report: LeaseReport?) -> EtcdError? {
        refusal { () throws(EtcdError) in
            let state = applier.auth.state
            guard caller.revision == state.revision else { throw .authOldRevision }
            if state.isRoot(caller) { return }
            try report?.forEachKey { key throws(EtcdError) in try state.check(caller, .read, key) }
        }
    }

    /// Why `caller` may not attach a key to one of `leases`; nil when it may.
    func refusal(of caller: Caller, attachingTo leases: Set<Int64>) -> EtcdError? {
        refusal { () throws(EtcdError) in
            let walk = applier.authorisation(of: caller)
            for lease in leases { try walk.checkLease(lease) }
        }
    }

    /// Why `caller` may not see the keys of `leases`; nil when it may.
    func refusal(of caller: Caller, readingKeysOf leases: some Sequence<Int64>) -> EtcdError? {
        refusal { () throws(EtcdError) in
            try applier.auth.state.requireUser(caller)
            let walk = applier.authorisation(of: caller)
            for lease in leases { try walk.checkReading(ofLease: lease) }
        }
    }

    /// Why `caller` may not renew `lease`, which takes the permission to write all its keys; nil when it may.
    func refusal(of caller: Caller, renewing lease: Int64) -> EtcdError? {
        refusal { () throws(EtcdError) in
            try applier.auth.state.requireUser(caller)
            try applier.authorisation(of: caller).checkLease(lease)
        }
    }

    /// The same by what a stand-in may look at.
    func standInRefusal(of caller: Caller, renewing lease: Int64) -> EtcdError? {
        let state = applier.auth.publisher.latest
        do throws(EtcdError) {
            try state.requireUser(caller)
            try Authorisation(state, caller: caller, keysOfLease: applier.lessor.keysForStandIn).checkLease(lease)
            return nil
        } catch {
            return error
        }
    }

    private func refusal(_ check: () throws(EtcdError) -> Void) -> EtcdError? {
        guard applier.auth.state.isEnabled else { return nil }
        do throws(EtcdError) {
            try check()
            return nil
        } catch {
            return error
        }
    }
}
