import EtcdMemberCore
import Glibc
import Synchronization

/// Lets another thread have Raft while the thread that runs the member's turn waits for the database's file. A page fault cannot be
/// foreseen or interrupted, so Raft is on offer whenever one is possible. That costs the turn one atomic exchange for each entry.
final class RaftLoan: StoreUse, Sendable {
    private enum State: UInt8, AtomicRepresentable {
        case held
        case offered
        case borrowed
    }

    /// A turn that is younger than this many nanoseconds will soon see to Raft itself.
    private static let usualTurn: Int64 = 20_000_000
    /// A stand-in needs about this many microseconds, and never waits for anything.
    private static let returnPause: UInt32 = 50

    private let state = Atomic<State>(.held)
    private let turnStart = Atomic<Int64>(0)

    func turnBegins(at nanoseconds: Int64) { turnStart.store(nanoseconds, ordering: .relaxed) }

    func begin() { state.store(.offered, ordering: .releasing) }

    func end() {
        while !state.compareExchange(expected: .offered, desired: .held, ordering: .acquiring).exchanged {
            usleep(Self.returnPause)
        }
    }

    /// Runs `body`, which may use Raft, if a long turn is waiting for the file. Any thread.
    func borrow(_ body: (_ nanoseconds: Int64) -> Void) {
        guard state.load(ordering: .relaxed) == .offered,
            Clock.nanoseconds - turnStart.load(ordering: .relaxed) > Self.usualTurn,
            state.compareExchange(expected: .offered, desired: .borrowed, ordering: .acquiring).exchanged
        else { return }
        body(Clock.nanoseconds)
        state.store(.offered, ordering: .releasing)
    }
}
