import EtcdBackend

/// What a member has done about damage in its database.
struct DamageResponse {
    /// The pause between two leadership transfer attempts, in milliseconds. Writes wait during each, and the others may
    /// be no better off.
    fileprivate static let handoverPause: Int64 = 60_000

    /// The record of the database whose damage was reported; a leader's snapshot replaces it.
    fileprivate var told: DamageRecord?
    fileprivate var nextHandover = Int64.min
}

extension MemberCore {
    /// Whether any thread has found damage in the database. The member still serves what it can read, but is unhealthy.
    package var isDamaged: Bool { applier.backend.damage.first != nil }
}

extension MemberLoop {
    /// Reports damage once, and transfers leadership: this member could not serve a follower that needs a snapshot.
    func attendToDamage() {
        let record = core.applier.backend.damage
        guard let damage = record.first else { return }
        if damageResponse.told !== record {
            damageResponse.told = record
            note(.damagedDatabase(damage))
        }
        guard core.isLeader, now >= damageResponse.nextHandover, let successor = core.successor else { return }
        damageResponse.nextHandover = now + DamageResponse.handoverPause
        moveLeader(to: successor) { _ in }
    }
}
