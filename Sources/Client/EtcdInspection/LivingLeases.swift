import EtcdClient

/// Which leases a cluster still has. Many keys share one, so the answers are remembered.
package struct LivingLeases: Sendable {
    /// A few megabytes.
    private static let maximumKnown = 100_000

    private let etcd: Etcd
    private var known: [Etcd.LeaseID: Bool] = [:]
    private var refusals: [Etcd.LeaseID: Bool] = [:]

    package init(_ etcd: Etcd) { self.etcd = etcd }

    /// False for no lease.
    package mutating func isGone(_ lease: Etcd.LeaseID?) async throws -> Bool {
        guard let lease else { return false }
        if let isGone = known[lease] { return isGone }
        if known.count >= Self.maximumKnown { known = [:] }
        let isGone = try await etcd.leaseStatus(lease).remaining == nil
        known[lease] = isGone
        return isGone
    }

    /// Whether the user may write `key`, but not name `lease`: that takes the right to write all of the lease's keys.
    package mutating func isRefused(_ lease: Etcd.LeaseID?, for key: [UInt8]) async -> Bool {
        guard let lease else { return false }
        if let isRefused = refusals[lease] { return isRefused }
        if refusals.count >= Self.maximumKnown { refusals = [:] }
        let isRefused = await isDenied(.put(key, "", lease: lease))
        if isRefused, await isDenied(.put(key, "")) { return false }
        refusals[lease] = isRefused
        return isRefused
    }

    /// Permissions are checked also for the branch that does not run. Other errors are left for the real write to report.
    private func isDenied(_ put: Etcd.Operation) async -> Bool {
        do {
            _ = try await etcd.transaction(if: [], then: [], else: [put])
            return false
        } catch {
            return EtcdError.permissionDenied ~= error
        }
    }

    package mutating func forget(_ leases: [Etcd.LeaseID]) {
        for lease in leases { known[lease] = nil }
    }
}
