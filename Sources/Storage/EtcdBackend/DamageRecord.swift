import Synchronization

/// The first damage found in a backend's file, by any thread. It stays until the backend is closed.
package final class DamageRecord: Sendable {
    /// Read in every turn of a member, so it takes no lock.
    private let isNoted = Atomic(false)
    private let text = Mutex<String?>(nil)

    /// The damage; nil if none was found.
    package var first: String? { isNoted.load(ordering: .acquiring) ? text.withLock { $0 } : nil }

    package func note(_ damage: some Error) {
        text.withLock { $0 = $0 ?? "\(damage)" }
        isNoted.store(true, ordering: .releasing)
    }

    /// Notes `error` if it is damage, and returns it.
    func noting(_ error: BackendError) -> BackendError {
        if error.isDamage { note(error) }
        return error
    }
}
