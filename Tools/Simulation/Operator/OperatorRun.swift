import EtcdMVCC
import EtcdMemberCore

/// A run in which a ``TiredOperator`` is among the faults. There is no single history for a model to follow, so the ``Ledger`` judges.
struct OperatorRun {
    /// In microseconds: long enough for a dispute to begin, and for more to happen in it.
    private static let duration: Int64 = 25_000_000
    private static let step: Int64 = 500_000

    let world: World
    let ledger: Ledger
    let faults: Faults

    /// Returns how often the operator has done what.
    func run() -> [String: Int] {
        let person = TiredOperator(world: world, ledger: ledger)
        let writer = LedgerWriter(number: 1, world: world)
        if world.compactsEagerly { writer.putsPerCompaction = 2 }
        writer.begin()
        person.begin()
        faults.begin()
        watch(for: Self.duration)
        faults.end()
        world.backup?.heal()
        for machine in world.machines { machine.start() }
        // The members need the rest to start and to elect a leader.
        watch(for: Ledger.maximumDifference * 4 / 3)
        if world.leader != nil { world.recorder.note(.endedWithLeader, 0) }
        if world.recorder.violation == nil { world.backup?.finishAmongHistories() }
        return person.counts
    }

    private func watch(for duration: Int64) {
        for _ in 0..<duration / Self.step where world.recorder.violation == nil {
            world.simulator.run(until: world.simulator.now + Self.step)
            ledger.checkServing()
        }
    }
}

/// Puts new keys through any member that serves, with quiet times, and compacts now and then.
private final class LedgerWriter: SimulatedClient {
    var putsPerCompaction = 80
    private var count = 0

    override func begin() {
        world.simulator.after(random.one(in: 60) ? random.within(0...12_000_000) : random.delay(around: 60_000)) {
            [self] in begin()
        }
        stay(with: random.pick(world.machines))
        guard let process = machine.process, process.isReady, !process.loop.refusesClients else { return }
        if random.one(in: putsPerCompaction) {
            process.propose(.compaction, Requests.compaction(process.publishedRevision, physical: false)) { _ in }
        }
        count += 1
        let key = "k\(count)"
        world.recorder.note(.invoked, -number, UInt64(count))
        process.propose(.put, Requests.put(key, Ledger.value)) { [self] reply in
            guard case .success = reply else { return }
            world.ledger?.acknowledged.insert(key)
            read(key, writtenThrough: process)
        }
    }

    /// A linearizable read through a member that follows the same leader in the same log has the key.
    private func read(_ key: String, writtenThrough writer: MemberProcess) {
        guard let reader = random.pick(world.machines).process, reader.isReady else { return }
        // Forced copies of one directory that start in the same millisecond have one lineage, and are two clusters.
        guard reader === writer || reader.core.settings.memberID != writer.core.settings.memberID else { return }
        let term = writer.core.history.record.lineage.terms.last
        reader.confirmRead { [self] error in
            guard error == nil, !reader.loop.refusesClients, let term,
                let own = reader.core.history.record.lineage.terms.last,
                own.fingerprint == term.fingerprint, own.last >= term.last, writer.isAlive,
                reader.consensus.leader == writer.consensus.leader
            else { return }
            let found = try? reader.core.applier.store.view().range(key: Array(key.utf8), end: nil, countOnly: true) {
                _ in
            }
            world.recorder.check(
                found?.count != 0, "m\(reader.machine.number) answers a read without the acknowledged \(key)")
        }
    }
}
