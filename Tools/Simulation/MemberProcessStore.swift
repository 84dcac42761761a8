import EtcdMemberCore

/// How long a process waits for the file of its store. Times are in microseconds of the simulator.
struct SlowStore {
    var misses = CacheMisses()
    /// A read that begins before this time ends then.
    var readsEndAt: Int64 = 0
    /// Until this time the state machine's loop has no turns. Raft's goes on.
    var blocksUntil: Int64 = 0
}

extension MemberProcess {
    var isBlocked: Bool { world.simulator.now < store.blocksUntil }

    /// Blocks the state machine's loop if its next turn would apply entries while reads are slow.
    func meetSlowRead() {
        let now = world.simulator.now
        guard now < store.readsEndAt, !isBlocked, core.appliedIndex < consensus.committedIndex else { return }
        world.progress?.holdUp(for: store.readsEndAt - now)
        world.recorder.note(.waitedForStore, machine.number)
        (store.blocksUntil, store.readsEndAt) = (store.readsEndAt, 0)
    }
}
