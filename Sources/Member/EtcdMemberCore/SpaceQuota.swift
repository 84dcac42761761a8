import EtcdAPI
import EtcdApplier
import EtcdMVCC

/// The limit on the size of the backend file, and the alarm that tells the whole cluster when it is reached.
///
/// The size is the file's, as in etcd: what was deleted and compacted counts until the file is defragmented.
struct SpaceQuota {
    /// Negative for no limit.
    var bytes: Int64
    /// When the alarm was proposed, if it is not raised yet.
    private var proposedAt: Int64?

    init(bytes: Int64) {
        self.bytes = bytes
    }

    /// Whether a request of this cost fits into a file of this size.
    func fits(cost: Int, size: Int) -> Bool { bytes < 0 || Int64(size) + Int64(cost) < bytes }

    /// Whether to propose the alarm at `now`. It is proposed again if it was disarmed while there is still no space.
    /// Until it is raised, it is proposed only once per `timeout`, and not for every request.
    mutating func shallPropose(now: Int64, timeout: Int64) -> Bool {
        if let proposedAt, now < proposedAt + timeout { return false }
        proposedAt = now
        return true
    }

    /// The alarm is raised. If it is disarmed later, it can be proposed again at once.
    mutating func raised() { proposedAt = nil }
}

extension MemberCore {
    /// Whether a request of this cost fits under the quota; when not, the alarm is raised in the whole cluster.
    package func hasSpace(for cost: Int, now: Int64) -> Bool {
        if quota.fits(cost: cost, size: applier.backend.fileSize) { return true }
        raiseSpaceAlarm(now: now)
        return false
    }

    /// Raises the alarm when the applied changes have filled this member's file, or will at its next commit. Members
    /// may have different quotas, and the member that accepted a request checked only its own.
    func noteSpaceTaken(now: Int64) {
        guard !applier.isOutOfSpace else { return }
        let size = applier.backend.fileSize
        let counts = output.counts
        let grant = counts.grantedTTLs.isEmpty ? 0 : RequestCost.leaseGrant
        // If everything in this turn were one request, it would cost at most this.
        let most = counts.puts * RequestCost.put(key: 0, value: 0) + counts.putBytes + grant
        if quota.fits(cost: most, size: size) { return }
        let cost = output.commits.reduce(grant) { max($0, Self.cost(of: $1)) }
        // Deletes cost nothing. They work without space, and must not raise the alarm again after it was disarmed to
        // allow them.
        if cost > 0 && !quota.fits(cost: cost, size: size) { raiseSpaceAlarm(now: now) }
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

    /// The proposal of the alarm may have been lost with a leader.
    func proposeSpaceAlarmAgain(now: Int64) {
        quota.raised()
        raiseSpaceAlarm(now: now)
    }

    private func raiseSpaceAlarm(now: Int64) {
        guard !applier.isOutOfSpace, quota.shallPropose(now: now, timeout: settings.requestTimeout) else { return }
        var request = Etcdserverpb_AlarmRequest()
        request.action = .activate
        request.memberID = settings.memberID
        request.alarm = .nospace
        proposeInternally(.alarm, request, now: now)
    }
}
