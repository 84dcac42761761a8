import EtcdAPI
import EtcdApplier
import EtcdMVCC

extension MemberCore {
    /// Raises the alarm when the applied changes have filled this member's file, or will at its next commit. Members
    /// may have different quotas, and the member that accepted a request checked only its own.
    func noteSpaceTaken() {
        guard !applier.isOutOfSpace else { return }
        let size = applier.backend.fileSize
        let counts = output.counts
        let grant = counts.grantedTTLs.isEmpty ? 0 : RequestCost.leaseGrant
        // If everything in this turn were one request, it would cost at most this.
        let most = counts.puts * RequestCost.put(key: 0, value: 0) + counts.putBytes + grant
        if settings.fits(cost: most, size: size) { return }
        let cost = output.commits.reduce(grant) { max($0, Self.cost(of: $1)) }
        // Deletes cost nothing. They work without space, and must not raise the alarm again after it was disarmed to
        // allow them.
        if cost > 0 && !settings.fits(cost: cost, size: size) { requests.append(.raiseSpaceAlarm) }
    }

    private static func cost(of commit: Commit) -> Int {
        commit.changes.reduce(0) { sum, change in
            if change.isDelete { return sum }
            return change.encodedKeyValue.withUnsafeBytes { bytes in
                let pair = try? StoredKeyValue.fields(bytes)
                return sum + RequestCost.put(key: pair?.key.count ?? 0, value: pair?.value.count ?? 0)
            }
        }
    }
}
