import EtcdBackend

/// What a member has done about damage in its database.
struct DamageResponse {
    /// Between two attempts to give the leadership away, in milliseconds. Writes wait during each, and the others may be no better
    /// off.
    fileprivate static let handoverPause: Int64 = 60_000

    /// The record of the database whose damage was told; a leader's snapshot brings another.
    fileprivate var told: DamageRecord?
    fileprivate var nextHandover = Int64.min
}

extension MemberCore {
    /// Whether any thread has met damage in the database. The member still answers what it can read, but is not healthy.
    package var isDamaged: Bool { applier.backend.damage.first != nil }
}

extension MemberLoop {
    /// Tells of damage once, and has another member lead: this one could not help a follower that needs a snapshot.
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
