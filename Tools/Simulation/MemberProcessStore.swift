import EtcdMemberCore

/// How long a process waits for the file of its store. Times are in microseconds of the simulator.
final class SlowStore: StoreUse {
    fileprivate weak var process: MemberProcess?
    var misses = CacheMisses()
    /// A read that begins before this time ends then.
    var readsEndAt: Int64 = 0
    /// Until this time there are no whole turns.
    var blocksUntil: Int64 = 0
    /// What arrives in the middle of the current turn, if that uses the store.
    fileprivate var late: [MemberLoop.Event] = []

    func begin() { process?.storeUseBegins() }
    func end() {}
}

/// While a turn waits for the store, other threads of the server stand in for it and run Raft alone.
extension MemberProcess {
    /// In a run with faults, one in so many turns meets a stand-in.
    private static let standInOneIn = 8

    var isBlocked: Bool { world.simulator.now < store.blocksUntil }

    func beginStoreUse() {
        store.process = self
        core.storeUse = store
    }

    fileprivate func storeUseBegins() {
        guard core.mayUseStore else { return }
        if !store.late.isEmpty { standIn(for: takeLate()) }
        let simulator = world.simulator
        guard simulator.now < store.readsEndAt else { return }
        // The turn stays on the stack while the world goes on. So its process must not end meanwhile, as it might among faults.
        store.blocksUntil = store.readsEndAt
        world.progress?.holdUp(for: store.readsEndAt - simulator.now)
        world.recorder.note(.waitedForStore, machine.number)
        wake(at: simulator.now)
        simulator.run(until: store.readsEndAt - 1)
        (store.readsEndAt, store.blocksUntil) = (0, 0)
    }

    /// Whether a thread that carries Raft's messages or writes runs this turn, which must then leave the file alone.
    func isVisit(for events: [Event]) -> Bool {
        guard events.count == 1, events[0].forRaft != nil, loop.deadline > 0, !core.isOnlyMember else { return false }
        return random.one(in: 2)
    }

    /// What stands for a turn while the process is blocked.
    func standIn() {
        let events = mailbox.compactMap(\.forRaft)
        mailbox.removeAll { $0.forRaft != nil }
        var told: MemberOverview?
        standIn(for: events + [.request(.overview(Self.reply { told = $0 }))])
        world.recorder.check(
            told?.header.revision == core.applier.store.publisher.latest().currentRevision,
            "m\(machine.number) does not tell its published status while it waits for its store")
        let halfTick = Int64(machine.configuration.heartbeatMilliseconds) * 500
        wake(at: min(store.blocksUntil, world.simulator.now + halfTick))
    }

    private func standIn(for events: [MemberLoop.Event]) {
        events.forEach(noteTaken)
        events.forEach(noteProposals)
        carryOut(loop.standIn(events, at: now))
        if isAlive { followLeaderAbsence() }
    }

    /// Now and then keeps the last of Raft's events for a stand-in within the turn.
    func keepSomeForStandIn(of events: inout [Event]) {
        guard world.lasting == nil, events.count > 1, random.one(in: Self.standInOneIn) else { return }
        let kept = events[(1 + random.below(events.count - 1))...]
        store.late = kept.compactMap(\.forRaft)
        events.replaceSubrange(kept.indices, with: kept.filter { $0.forRaft == nil })
    }

    /// The events that were kept for a stand-in and have met none.
    func takeLate() -> [MemberLoop.Event] {
        defer { store.late = [] }
        return store.late
    }
}

extension MemberProcess.Event {
    fileprivate var forRaft: MemberLoop.Event? {
        if case .loop(let event) = self, event.isForStandIn { event } else { nil }
    }
}
