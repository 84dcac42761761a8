import EtcdConsensus
import EtcdMemberCore
import Synchronization

extension World {
    private final class Presence: Sendable {
        let waits = Atomic(true)
    }

    /// An operator who waits for nine seconds, which is longer than the request timeout.
    func waitingCaller() -> ConsensusRequest.IsAwaited {
        let caller = Presence()
        simulator.after(9_000_000) { caller.waits.store(false, ordering: .relaxed) }
        return { caller.waits.load(ordering: .relaxed) }
    }
}
