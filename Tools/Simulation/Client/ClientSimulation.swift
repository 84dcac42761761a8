/// Programs that use the client library against a cluster in trouble; see `docs/internals/simulation.md`. All follows from the seed.
package final class ClientSimulation {
    private enum Fault: CaseIterable {
        case member, cut, cutOfNewConnection, forgottenConnection, goAway, election, permissions, compaction, latency
        /// Users and roles change all the time, as while a script sets them up.
        case provisioning
        /// All disks are slow alike.
        case slowDisks
    }

    /// In microseconds: how long there is trouble, and then none.
    private static let troubleTime: Int64 = 50_000_000
    private static let calmTime: Int64 = 28_000_000

    private let seed: UInt64
    private let recorder: Recorder
    private let simulator: Simulator
    private let cluster: ModelCluster
    private let ledger = ClientProgram.Ledger()
    private var programs: [ClientProgram] = []
    private var random: SimulationRandom
    private let kinds: [Fault]
    /// Whether only one member is ever in trouble, so that a quorum can always be reached.
    private let victim: ModelMember?
    private var faults: [String: Int] = [:]
    private var cutsNext: Set<Int> = []

    package init(seed: UInt64, trace: ((String) -> Void)? = nil) {
        self.seed = seed
        recorder = Recorder(trace: trace)
        simulator = Simulator(seed: seed, recorder: recorder)
        cluster = ModelCluster(simulator)
        var random = simulator.makeRandom()
        let isMild = random.one(in: 2)
        victim = isMild ? random.pick(cluster.members) : nil
        kinds =
            [random.one(in: 4) ? random.pick([.latency, .slowDisks]) : .member]
            + Fault.allCases.filter { random.below(3) > 0 && !(isMild && $0 == .election) }
        self.random = random
    }

    package func run() throws -> SimulationReport {
        recorder.note(
            .started, 0, UInt64(cluster.tokenLife ?? 0), 0, 0,
            cluster.members.map { "m\($0.number): \($0.dialect)\($0.callsOfProxy == nil ? "" : " behind a proxy")" }
                .joined(separator: ", "))
        for number in 1...4 {
            let surroundings = SimulatedSurroundings(number, cluster)
            surroundings.isNarrow = number == 3 && random.one(in: 3)
            surroundings.isBalanced = number == 4
            surroundings.needsProxy = number == 2 ? random.pick([nil, false, true]) : nil
            surroundings.dialled = { [unowned self] connection, member in
                guard cutsNext.remove(member.number) != nil else { return }
                connection.isMute = random.one(in: 2)
                let delay = random.within(0...(connection.isMute ? 2_000_000 : 4_000))
                member.disturb(for: delay)
                simulator.after(delay, connection.cut)
            }
            programs.append(try ClientProgram(surroundings, ledger))
            programs[number - 1].begin(onlyWatches: number >= 3)
        }
        planFault()
        check()
        simulator.run(until: Self.troubleTime)
        heal()
        simulator.run(until: simulator.now + (ledger.isRestored ? 2 : 1) * Self.calmTime)
        end()
        var report = SimulationReport(seed: seed, recorder: recorder)
        report.operations = recorder.count(.invoked) + recorder.count(.readAnswered)
        report.faults = faults
        return report
    }

    private func check() {
        for program in programs { for check in program.checks { check() } }
        simulator.after(1_000_000, check)
    }

    // MARK: Trouble

    private func planFault() {
        simulator.after(random.within(100_000...4_000_000)) { [self] in
            guard simulator.now < Self.troubleTime else { return }
            strike(random.pick(kinds), victim ?? random.pick(cluster.members))
            planFault()
        }
    }

    private func strike(_ fault: Fault, _ member: ModelMember) {
        var name = "\(fault)"
        let connections = member.connections.filter { _ in random.below(3) > 0 }
        switch fault {
        case .member:
            guard member.trouble == nil else { return }
            let trouble = random.pick(ModelMember.Trouble.allCases + [.frozen])
            name = "\(trouble)"
            member.suffer(trouble)
            let time = random.pick([300_000, 3_000_000, 12_000_000, 30_000_000] as [Int64])
            simulator.after(random.within(time / 2...time)) { [self] in
                guard member.trouble == trouble else { return }
                recorder.note(.healed, member.number)
                member.suffer(nil)
            }
        case .cut:
            member.disturb()
            for connection in connections { connection.cut() }
        case .cutOfNewConnection:
            cutsNext.insert(member.number)
            for connection in connections { connection.goAway() }
        case .forgottenConnection:
            // An idle client notices at its next call, whenever that is.
            member.disturb(for: 15_000_000)
            for connection in connections { connection.isForgotten = true }
        case .goAway: for connection in connections { connection.goAway() }
        case .latency:
            guard cluster.latency == 0, random.one(in: 3) else { return }
            cluster.setLatency(random.within(100_000...700_000))
            simulator.after(random.within(2_000_000...12_000_000)) { [cluster] in cluster.setLatency(0) }
        case .slowDisks:
            guard cluster.commitTime == 0, random.one(in: 3) else { return }
            cluster.setCommitTime(random.within(1_000_000...4_000_000))
            let end = min(simulator.now + random.within(5_000_000...25_000_000), Self.troubleTime)
            simulator.at(end) { [cluster] in cluster.setCommitTime(0) }
        case .election: cluster.elect()
        case .permissions: cluster.changePermissions()
        case .provisioning: provision(until: simulator.now + random.within(100_000...1_000_000))
        case .compaction: cluster.store.compacted = random.within(cluster.store.compacted...cluster.store.revision)
        }
        faults[name, default: 0] += 1
        recorder.note(.fault, member.number, 0, 0, 0, name)
    }

    private func provision(until end: Int64) {
        guard simulator.now < end else { return }
        cluster.changeOtherUser()
        simulator.after(random.delay(around: 4_000)) { [self] in provision(until: end) }
    }

    private func heal() {
        guard recorder.violation == nil else { return }
        if random.one(in: 4) {
            for member in cluster.members { member.suffer(.killed) }
            cluster.restore()
            ledger.isRestored = true
            faults["restore"] = 1
            recorder.note(.backupRestored, 0, UInt64(cluster.store.revision))
        }
        for member in cluster.members where member.trouble != nil { member.suffer(nil) }
        recorder.note(.healed, 0)
    }

    // MARK: The end

    private func end() {
        for program in programs { program.end() }
        // Longer than anything waits that was cancelled.
        simulator.run(until: simulator.now + 12_000_000)
        for program in programs {
            recorder.check(program.running == 0, "\(program.running) tasks of c\(program.number) do not end")
        }
        for (value, times) in ledger.writes {
            let count = cluster.writes[Array(value.utf8)] ?? 0
            recorder.check(times.contains(count), "the write of \"\(value)\" was done \(count) times, not \(times)")
        }
        for connection in cluster.members.flatMap(\.connections) {
            recorder.check(connection.isOver || connection.isForgotten, "a closed client has left a connection open")
            connection.discard()
        }
        ledger.holder = nil
        programs = []
        simulator.run(until: simulator.now + 1)
        simulator.end()
    }
}
