import EtcdApplier
import EtcdStoreV2

/// The v2 API's part of a member.
extension MemberCore {
    /// Proposes `request` under its id; ``Output/outcomes`` has the result.
    package func propose(_ request: StoreV2Request, now: Int64) {
        propose([(request.id, request.encoded)], now: now)
    }

    /// If this member leads and any v2 key has a time to live, proposes the current time to all members, which then
    /// delete the expired keys. `time` is in nanoseconds since 1970.
    package func expireKeys(at time: Int64) {
        guard isLeader, applier.keyTree.hasExpiringNodes else { return }
        var request = StoreV2Request(.sync)
        request.id = nextRequestID()
        request.time = time
        // If the proposal is not accepted now, the next call repeats it.
        _ = tryPropose([request.encoded])
    }
}
