import EtcdBackend
import EtcdMVCC

/// Why a member's database must not be used any more. A loop that ends with this error is followed by a ``StoreRepair``.
///
/// This folder contains how members find that out (``HashComparisons``), and both sides of a repair: the damaged member's
/// ``StoreRepair`` and the leader's ``Donations``.
package struct DatabaseDamage: Error, CustomStringConvertible {
    package var description: String

    package init(_ description: String) {
        self.description = description
    }

    /// The damage that `error` reports; nil if it reports something else, such as a full disk.
    package init?(_ error: any Error) {
        guard error is DatabaseDamage || (error as? BackendError)?.isDamage == true else { return nil }
        description = "\(error)"
    }
}

extension MemberCore {
    /// What any thread has found wrong with the database, or that a majority has other data.
    var damage: DatabaseDamage? {
        (applier.backend.damage.first ?? applier.store.damage.map { "\($0)" }).map { DatabaseDamage($0) }
    }

    /// Whether the database is damaged. The loop then ends as soon as this member no longer leads.
    package var isDamaged: Bool { damage != nil }
}

extension EndReason {
    init(_ damage: DatabaseDamage) {
        self.init("the database is damaged", damage)
    }
}

extension MemberLoop {
    func attendToDamage() {
        if let damage = core.damage { endAfterHandover(EndReason(damage)) }
    }
}
