import EtcdAPI
import EtcdApplier
import EtcdAuth

/// What checks of leases' keys have found since the last entry or tick. A lease may have any number of keys, and a crowd that renews
/// it must not keep a turn from its heartbeats.
struct LeaseVerdicts {
    struct Question: Hashable {
        var lease: Int64
        var caller: Caller
        var writes: Bool
    }

    private var index: UInt64 = 0
    private var refusals: [Question: EtcdError?] = [:]

    mutating func refusal(of question: Question, at applied: UInt64, check: () -> EtcdError?) -> EtcdError? {
        if exchange(&index, with: applied) != applied { refusals = [:] }
        if let known = refusals[question] { return known }
        let found = check()
        refusals.updateValue(found, forKey: question)
        return found
    }
}

/// The permissions that depend on the keys of leases, which only the lessor knows.
struct LeasePermissions {
    private let core: MemberCore
    private var isStandingIn = false

    init(_ core: MemberCore) { self.core = core }

    init(_ context: borrowing LoopContext) {
        core = context.core
        isStandingIn = context.isStandingIn
    }

    private var applier: Applier { core.applier }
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
            for lease in leases { try check(caller, lease, writes: true) }
        }
    }

    /// Why `caller` may not see the keys of `leases`; nil when it may.
    func refusal(of caller: Caller, readingKeysOf leases: some Sequence<Int64>) -> EtcdError? {
        refusal { () throws(EtcdError) in
            try state.requireUser(caller)
            for lease in leases { try check(caller, lease, writes: false) }
        }
    }

    /// Why `caller` may not renew `lease`, which takes the permission to write all its keys; nil when it may.
    func refusal(of caller: Caller, renewing lease: Int64) -> EtcdError? {
        refusal { () throws(EtcdError) in
            try state.requireUser(caller)
            try check(caller, lease, writes: true)
        }
    }

    private func check(_ caller: Caller, _ lease: Int64, writes: Bool) throws(EtcdError) {
        if state.isRoot(caller) { return }
        let question = LeaseVerdicts.Question(lease: lease, caller: caller, writes: writes)
        let found = core.leaseVerdicts.refusal(of: question, at: core.appliedIndex) {
            refusal { () throws(EtcdError) in
                let walk = authorisation(of: caller)
                if writes { try walk.checkLease(lease) } else { try walk.checkReading(ofLease: lease) }
            }
        }
        if let found { throw found }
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
