import EtcdAPI
import EtcdAuth
import EtcdLease

/// The permissions that depend on the keys of leases, which only the lessor knows.
struct LeasePermissions {
    private let state: AuthState
    private let lessor: Lessor
    /// Equal renewals follow each other in a batch of ``LeaseWalks``.
    private var lastRenewal: (lease: Int64, caller: Caller, refusal: EtcdError?)?

    init(_ context: borrowing ConsensusContext) {
        state = context.core.applied.auth
        lessor = context.core.applied.lessor
    }

    private func authorisation(of caller: Caller) -> Authorisation {
        Authorisation(state, caller: caller.carried(to: state)) { [lessor] in lessor.copyOfKeys(of: $0) }
    }

    /// A caller must be allowed to read every key in a report: the leader may know more keys than this member did when the
    /// request arrived.
    func refusal(of caller: Caller, reading report: LeaseReport?) -> EtcdError? {
        refusal { () throws(EtcdError) in
            let caller = caller.carried(to: state)
            // A signed token may be newer than what this member has applied.
            guard caller.revision >= state.revision else { throw .authOldRevision }
            if state.isRoot(caller) { return }
            var keys: [[UInt8]] = []
            try report?.forEachKey { keys.append($0) }
            try state.check(caller, .read, each: keys)
        }
    }

    /// Why `caller` may not attach a key to one of `leases`; nil when it may.
    func refusal(of caller: Caller, attachingTo leases: Set<Int64>) -> EtcdError? {
        refusal { () throws(EtcdError) in
            for lease in leases { try authorisation(of: caller).checkLease(lease) }
        }
    }

    /// Why `caller` may not see the keys of `leases`; nil when it may.
    func refusal(of caller: Caller, readingKeysOf leases: some Sequence<Int64>) -> EtcdError? {
        refusal { () throws(EtcdError) in
            try state.requireUser(caller)
            if state.isRoot(caller) { return }
            let walk = authorisation(of: caller)
            for lease in leases { try walk.checkReading(ofLease: lease) }
        }
    }

    /// Why a client may not renew its lease, which takes the permission to write all its keys; nil when it may.
    mutating func refusal(of renewal: Renewal) -> EtcdError? {
        guard state.isEnabled, case .client = renewal.reply else { return nil }
        let (lease, caller) = (renewal.lease, renewal.caller ?? .nobody)
        if let last = lastRenewal, last.lease == lease, last.caller == caller { return last.refusal }
        let found = refusal { () throws(EtcdError) in
            try state.requireUser(caller)
            try authorisation(of: caller).checkLease(lease)
        }
        lastRenewal = (lease, caller, found)
        return found
    }

    /// How many keys a check of `lease` walks.
    func keysToCheck(of lease: Int64, for caller: Caller?) -> Int {
        guard let caller, !state.isRoot(caller) else { return 0 }
        return lessor.keyCount(of: lease)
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
