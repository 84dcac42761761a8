import EtcdBackend
import EtcdMVCC

/// One run of a cluster from a seed: trouble for a while, then peace, and a look at what is left.
package struct Simulation {
    /// Between two looks at a condition, in microseconds.
    private static let step: Int64 = 10_000

    private let seed: UInt64
    private let world: World
    private let faults: Faults
    private let clients: [SimulatedClient]

    /// A run that is decided by `seed`; `trace` gets a line for each thing that happens.
    package init(
        seed: UInt64, settings: SimulationSettings = SimulationSettings(), trace: ((String) -> Void)? = nil
    ) throws {
        self.seed = seed
        let world = try World(seed: seed, settings: settings, trace: trace)
        self.world = world
        faults = Faults(world: world)
        var clients: [SimulatedClient] = []
        func add(_ count: Int, _ make: (Int) -> SimulatedClient) {
            for _ in 0..<count { clients.append(make(clients.count + 1)) }
        }
        // Lasting conditions bring their own crowds.
        let hasWriters = world.lasting == nil && !world.workloads.contains(.sparse)
        add(hasWriters ? settings.registerClients : 0) { RegisterClient(number: $0, world: world) }
        add(hasWriters ? settings.leaseClients : 0) { LeaseClient(number: $0, world: world) }
        add(settings.watchClients) { WatchClient(number: $0, world: world) }
        add(1) { CompactionClient(number: $0, world: world) }
        add(hasWriters ? settings.bulkClients : 0) { BulkClient(number: $0, world: world) }
        world.makeClients(add)
        self.clients = clients
    }

    /// Runs to the end and says what came of it.
    package func run() -> SimulationReport {
        for machine in world.members { machine.start() }
        var report = world.ledger.map(runWithOperator) ?? runWithModel()
        report.operations = world.recorder.count(.invoked)
        for kind in Faults.Kind.allCases { report.faults["\(kind)"] = faults.counts[kind.rawValue] }
        for machine in world.machines { machine.discard() }
        world.simulator.end()
        return report
    }

    /// Runs a seed, and checks that nothing of it stays in memory: one program runs thousands. Each process holds its machine.
    package static func run(seed: UInt64, settings: SimulationSettings, trace: ((String) -> Void)?) throws
        -> SimulationReport
    {
        func runAndRelease() throws -> (SimulationReport, [() -> Int?]) {
            let simulation = try Simulation(seed: seed, settings: settings, trace: trace)
            return (
                simulation.run(), simulation.world.machines.map { machine in { [weak machine] in machine?.number } }
            )
        }
        var (report, machines) = try runAndRelease()
        if report.violation == nil, let number = machines.compactMap({ $0() }).first {
            report.violation = "a reference cycle keeps m\(number) in memory"
        }
        return report
    }

    private func runWithOperator(_ ledger: Ledger) -> SimulationReport {
        let actions = OperatorRun(world: world, ledger: ledger, faults: faults).run()
        var report = SimulationReport(seed: seed, recorder: world.recorder)
        report.faults = actions
        return report
    }

    private func runWithModel() -> SimulationReport {
        for client in clients { client.begin() }
        var usedShares: [String: Int] = [:]
        if let conditions = world.lasting {
            usedShares = endure(conditions)
        } else {
            faults.begin()
            world.simulator.run(until: world.settings.duration)
        }
        let election = heal()
        if !hasLostMajority { settle() }
        if world.recorder.violation == nil, !hasLostMajority { world.backup?.finish() }
        if world.recorder.violation == nil, !hasLostMajority { compareMembers() }
        world.injuries.checkDamagedFiles()
        if world.recorder.violation == nil, !hasLostMajority { addInHaste() }
        let needsLog =
            world.recorder.violation == nil
            && world.history.check(by: world.observer.model, at: world.simulator.now, world.recorder)
        var report = SimulationReport(seed: seed, recorder: world.recorder)
        (report.conditions, report.usedShares) = (world.lasting?.description, usedShares)
        report.undecidedHistories = needsLog ? 1 : 0
        report.elections = world.recorder.count(.becameLeader)
        report.entries = world.observer.committed.count
        report.electionMilliseconds = election / 1_000
        report.slowElection = election > 2 * SimulationSettings.electionTimeout
        return report
    }

    /// Lets the conditions last from the first election until their crowds are served; returns how much of each bound was used.
    private func endure(_ conditions: LastingConditions) -> [String: Int] {
        // A sync that has begun before the conditions does not keep to them.
        let isReady = {
            world.leader != nil
                && world.members.allSatisfy { $0.process?.isReady == true && $0.process?.logWork.isBusy == false }
        }
        guard runUntil(10 * conditions.electionTimeout, isReady), let leader = world.leader else {
            world.recorder.violate("the cluster does not begin to serve")
            return [:]
        }
        let day = BadDay(world: world, conditions, leader: leader)
        day.begin()
        func last(until isOver: () -> Bool) {
            let ends = runUntil(4 * day.duration) {
                day.progress.checkLeader()
                return isOver()
            }
            world.recorder.check(ends, "requests or leases are left long after their time")
        }
        last { day.hasLastedEnough }
        day.stopCrowds()
        last { day.isAtRest }
        day.end()
        return day.progress.usedShares
    }

    private func runUntil(_ limit: Int64, _ condition: () -> Bool) -> Bool {
        let end = world.simulator.now + limit
        while world.recorder.violation == nil {
            if condition() { return true }
            if world.simulator.now >= end { return false }
            world.simulator.run(until: world.simulator.now + Self.step)
        }
        return true
    }

    private var hasLostMajority: Bool { world.recorder.count(.majorityLost) > 0 }

    /// Progress is owed only while there is a majority. What the clients have seen is checked in any case.
    private func requireProgress(_ isMade: Bool, _ text: @autoclosure () -> String) {
        if isMade { return }
        if world.injuries.lackMajority { world.recorder.note(.majorityLost, 0) } else { world.recorder.violate(text()) }
    }

    /// Ends all trouble; returns how long it took until there was a leader.
    private func heal() -> Int64 {
        faults.end()
        world.backup?.heal()
        let healed = world.simulator.now
        let elects = { runUntil(SimulationSettings.maximumElection) { world.leader != nil } }
        // The operator may have had to stop the leader meanwhile.
        let isLed = elects() || world.injuries.hasIntervened && elects()
        requireProgress(isLed, "no leader \(SimulationSettings.maximumElection / 1_000) ms after everything healed")
        return world.simulator.now - healed
    }

    /// Lets everything come to rest: a last write through each member, and all members and watchers at the same point.
    private func settle() {
        // Clients go on for a moment with a healthy cluster.
        world.simulator.run(until: world.simulator.now + 1_000_000)
        for client in clients { client.stop() }
        if world.workloads.contains(.longLeases) { LeaseTrial(number: 200, world: world).begin() }
        let last = world.members.map { machine in
            let write = LastWrite(number: 100 + machine.number, world: world)
            write.begin(through: machine)
            return write
        }
        var compacting: Int64 = 0
        func isAtRest() -> Bool {
            if world.members.contains(where: { $0.process?.core.applier.store.compactionPending == true }) {
                compacting += Self.step
            }
            guard last.allSatisfy({ $0.isDone || $0.machine.retired != nil }) else { return false }
            guard membersAgree, world.members.allSatisfy({ $0.process?.stopStage == .running }) else { return false }
            guard clients.allSatisfy(\.isAtRest), world.injuries.areHealed else { return false }
            let applied = Set(world.members.map { $0.process?.core.appliedIndex ?? 0 })
            guard applied == [UInt64(world.observer.committed.count)] else { return false }
            let revision = world.observer.model.revision
            guard clients.allSatisfy({ ($0 as? WatchClient)?.hasSeen(revision) ?? true }) else { return false }
            return world.observer.model.leases.isEmpty && world.observer.model.alarms.isEmpty
        }
        // At the slowest drawn pace, one compaction can take most of the time.
        let isQuiet = runUntil(SimulationSettings.maximumSettling, isAtRest) || runUntil(compacting, isAtRest)
        requireProgress(isQuiet, "the cluster does not come to rest: \(restlessness(last))")
    }

    /// Whether those run that are in the cluster, and no others.
    private var membersAgree: Bool {
        guard let cluster = world.newestCluster else { return false }
        let running = world.machines.filter(\.isRunning).map(\.memberID)
        return Set(running) == Set(cluster.members.keys) && !cluster.members.values.contains(where: \.isLearner)
    }

    private func restlessness(_ last: [LastWrite]) -> String {
        let applied = world.members.map { $0.process.map { "\($0.core.appliedIndex)" } ?? "down" }
        let writes = last.map { $0.isDone ? "done" : "waiting" }
        let members = world.newestCluster?.sortedMembers.map { "\($0.id)\($0.isLearner ? "L" : "")" } ?? []
        let sizes = world.members.compactMap(\.process?.core).map {
            [$0.applier.backend.sizeInUse, $0.applier.backend.fileSize, Int($0.settings.quotaBytes)]
        }
        return
            "members \(members) on \(world.members.map { "m\($0.number) \($0.memberID)" }), applied \(applied) of \(world.observer.committed.count), last writes \(writes), "
            + "leases \(world.observer.model.leases.keys.sorted()), alarms \(world.observer.model.alarms.sorted()), "
            + "revision \(world.observer.model.revision), injured \(world.machines.filter(\.isInjured).map(\.number)), "
            + "bytes in use, in the file and allowed \(sizes)"
    }

    /// Last of all, since it leaves voters that never run. One member alone may take a second, as in etcd.
    private func addInHaste() {
        guard world.members.count > 1, world.members[0].configuration.strictReconfigurationCheck else { return }
        world.membership.stop()
        let hasty = HastyOperator(world: world)
        hasty.begin()
        let isAnswered = runUntil(SimulationSettings.maximumSettling) { hasty.isDone }
        world.recorder.check(isAnswered, "overlapping additions of members are left without a response")
    }

    // MARK: The members at the end

    /// All members hold the same, it is what the model says, and their databases are sound.
    private func compareMembers() {
        let model = world.observer.model
        let expected = model.contents(at: model.revision)
        var hashes: [RevisionHash] = []
        for machine in world.machines {
            guard let process = machine.process else { continue }
            do {
                let store = process.core.applier.store
                process.checkUsage(of: store.view())
                hashes.append(try store.view().hashByRevision(0))
                world.observer.checkMembers(of: process)
                let own = process.core.applier.cluster.members[machine.memberID]
                world.recorder.check(
                    own?.name == machine.name || !process.isReady, "m\(machine.number) has lost its name")
                world.recorder.check(
                    model.permissions.agrees(with: process.core.applier.auth.state),
                    "m\(machine.number) has other users or roles than the model")
                world.recorder.check(
                    process.core.applier.raisedAlarms == model.alarms.sorted(), "m\(machine.number) has other alarms")
                world.recorder.check(
                    try store.contents() == expected, "m\(machine.number) holds other keys than the model")
                if try process.commitAll() { process.checkStore(when: "end") }
            } catch {
                world.recorder.violate("m\(machine.number) cannot be read: \(error)")
            }
        }
        for hash in hashes {
            world.recorder.check(hash == hashes[0], "the members' hashes differ: \(hashes)")
            world.recorder.mix(UInt64(hash.hash))
        }
    }
}

/// A write and a read through one member that must succeed once nothing is broken.
private final class LastWrite: SimulatedClient {
    private(set) var isDone = false
    private var target: SimulatedMachine?

    func begin(through machine: SimulatedMachine) {
        stay(with: machine)
        call { process, reply in
            process.propose(
                .put, Requests.put("x\(process.machine.number)", "last"), reply: reply)
        } completion: { [self] outcome in
            if case .success = outcome { return isDone = true }
            world.simulator.after(random.delay(around: 20_000)) { [self] in begin(through: machine) }
        }
    }
}
