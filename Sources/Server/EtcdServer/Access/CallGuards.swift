import EtcdRPC

/// The guards before every method. The audit log comes first, so that it records what the others refuse.
///
/// This folder contains the guards, and who a caller is: ``Authority`` checks tokens and certificates, ``PasswordPool``
/// passwords. What a user may do is decided in `EtcdAuth`.
struct CallGuards {
    var leaders: LeaderRequirement
    var learners: LearnerRestriction
    var disputes: DisputeRestriction
    var auth: AuthGuard
    var audit: AuditTrail?

    /// `methods`, each behind all guards.
    func guarding(_ methods: [String: Method]) -> [String: Method] {
        var guarded = methods
        for (path, method) in methods {
            let permitted = disputes.guarding(auth.guarding(method, at: path), at: path)
            let served = learners.guarding(leaders.guarding(permitted), at: path)
            guarded[path] = audit?.guarding(served, at: path, auth.authority) ?? served
        }
        return guarded
    }
}
