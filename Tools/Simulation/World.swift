import EtcdBackend
import EtcdConfiguration
import EtcdDataDirectory
import EtcdMemberCore
import EtcdMembership
import EtcdRaftMessages
import EtcdRepair

/// Everything in a simulated run that is not a client: machines, network, and those who watch them.
final class World {
    /// For how much longer than in truth members pass for connected, in milliseconds.
    private static let connectedBefore: Int64 = 10_000

    let settings: SimulationSettings
    /// Nil in a run with faults.
    let lasting: LastingConditions?
    /// Set while `lasting` is in force.
    var progress: ProgressObserver?
    let recorder: Recorder
    let simulator: Simulator
    let network: SimulatedNetwork
    let observer: RaftObserver
    let leases: LeaseObserver
    let answers: AnswerObserver
    let hashes: HashObserver
    let workloads: Set<Workload>
    let maximumWaiting: Int
    /// What the register clients asked and were told.
    var history = ClientHistory()
    /// In milliseconds.
    var autopilotRetention: Int64 = 0
    /// What members apply in a turn, in keys: little, so that most large requests take several.
    let workPerTurn: Int
    private(set) lazy var membership = MembershipChanger(world: self)
    private(set) lazy var injuries = Injuries(world: self)
    /// Nil unless an operator's mistakes are among the faults.
    private(set) lazy var ledger = settings.hasOperator ? Ledger(world: self) : nil
    private lazy var transfers = SimulatedTransfers(world: self)
    /// Whether the trouble is over.
    var isHealed = false
    /// Whether an operator's cluster is compacted at its newest revision more often than members can compare it.
    let compactsEagerly: Bool
    private(set) lazy var backup = workloads.contains(.backup) ? SimulatedBackup(world: self) : nil
    private(set) var machines: [SimulatedMachine] = []
    private var numbers: [UInt64: Int] = [:]
    /// The newest revision that any client was told of: whoever asks from now on must be told no older one.
    private(set) var newestRevision: Int64 = 1
    private var random: SimulationRandom

    init(seed: UInt64, settings: SimulationSettings, trace: ((String) -> Void)?) throws {
        var settings = settings
        lasting = settings.hasLastingConditions ? LastingConditions(seed: seed) : nil
        if let lasting { (settings.members, settings.spares, settings.workloads) = (lasting.members, 0, []) }
        if settings.hasOperator {
            let hasBackup = settings.workloads?.contains(.backup) ?? (settings.mistake == nil && seed.isMultiple(of: 8))
            (settings.spares, settings.workloads) = (0, hasBackup ? [.backup] : [])
        }
        self.settings = settings
        compactsEagerly = seed.isMultiple(of: 5)
        recorder = Recorder(trace: trace)
        simulator = Simulator(seed: seed, recorder: recorder)
        random = simulator.makeRandom()
        workPerTurn = lasting == nil ? random.pick([1, 7, 40]) : MemberCore.usualWorkPerTurn
        workloads = Self.drawWorkloads(settings, &random)
        maximumWaiting = workloads.contains(.crowding) ? random.pick([4, 20]) : MemberLoop.Pace().maximumWaiting
        network = SimulatedNetwork(
            simulator: simulator, capacity: settings.members + settings.spares,
            latency: random.pick([150, 400, 1_000, 4_000]))
        observer = RaftObserver(recorder: recorder)
        leases = LeaseObserver(simulator: simulator)
        answers = AnswerObserver(recorder: recorder, log: observer)
        hashes = HashObserver(recorder: recorder)
        network.lasting = lasting.map(LastingLinks.init)
        network.takesRepeatedMessages = settings.mistake == .takesRepeatedMessages
        network.deliver = { [unowned self] to, message in deliver(message, to: to) }
        network.unreachable = { [unowned self] from, to in
            machines[from].process?.tellRaft(.unreachable(machines[to].memberID))
        }
        observer.revoked = { [unowned self] in leases.revoked($0) }
        observer.requested = { [unowned self] in answers.committed($0) }
        try makeMachines()
    }

    private func makeMachines() throws {
        let names = (0..<settings.members).map { "m\($0)" }
        let cluster = names.enumerated().map { "\($1)=http://127.0.0.1:\(2380 + $0)" }.joined(separator: ",")
        // A database commit is two synchronisations, and elections must not wait for many of them.
        let synchronization: Int64 = random.pick([100, 500, 2_000, 8_000])
        // Few, so that members that were away need a snapshot.
        let snapshotCount = random.pick(settings.hasOperator ? [5, 10, 30, 100] : [30, 100, 100_000])
        let catchUpEntries = random.pick(settings.hasOperator ? [1, 5] : [1, 10, 50])
        let snapshots = ["--snapshot-count", "\(snapshotCount)", "--snapshot-catchup-entries", "\(catchUpEntries)"]
        let more = lasting?.flags ?? snapshots + drawFlags(&random) + DrawnThresholds.flags(&random)
        for number in 0..<(settings.members + settings.spares) {
            let name = "m\(number)"
            let isSpare = number >= settings.members
            let url = Self.url(number)
            let arguments =
                [
                    "--name", name, "--data-dir", "data", "--initial-cluster", isSpare ? "\(name)=\(url)" : cluster,
                    "--initial-cluster-state", isSpare ? "existing" : "new",
                    "--initial-advertise-peer-urls", url,
                ] + more + ownAutopilotFlags(&random)
            guard case .run(var configuration) = try MemberConfiguration.parse(arguments: arguments, environment: [:])
            else { throw StartError("the arguments do not start a member") }
            // Short, so that a lease has several.
            if lasting == nil { configuration.leaseCheckpoints.interval = 1_000 }
            let members = try configuration.initialCluster().members(token: configuration.initialClusterToken)
            let id = isSpare ? 0 : members.first { $0.name == name }?.id ?? 0
            if !isSpare { numbers[id] = number }
            machines.append(
                SimulatedMachine(
                    number: number, name: name, memberID: id, configuration: configuration, world: self,
                    synchronization: synchronization))
        }
    }

    /// Where a machine is reached: at its first address, or at the one that a member on it has moved to.
    static func url(_ number: Int, isMoved: Bool = false) -> String {
        "http://127.0.0.1:\((isMoved ? 3380 : 2380) + number)"
    }

    func machine(at urls: [String]) -> SimulatedMachine? {
        machines.first { urls.contains(Self.url($0.number)) || urls.contains(Self.url($0.number, isMoved: true)) }
    }

    /// Carries a request or its response between peer ports, or loses it.
    func travel(
        from: SimulatedMachine, to: SimulatedMachine, _ random: inout SimulationRandom, _ arrived: @escaping () -> Void
    ) {
        let way = network[from.number, to.number]
        if way.lossOneIn > 0 && random.one(in: way.lossOneIn) { return }
        simulator.after(network.lasting?.latency(&random) ?? random.delay(around: way.latency)) { [unowned self] in
            if !network[from.number, to.number].isBlocked { arrived() }
        }
    }

    /// The machines whose members are in the cluster, as far as anyone knows.
    var members: [SimulatedMachine] { machines.filter { $0.memberID != 0 && $0.retired == nil } }

    /// A machine has a member now.
    func note(member id: UInt64, on machine: SimulatedMachine) {
        machine.memberID = id
        numbers[id] = machine.number
    }

    /// The cluster that the member of a machine joins when it is new.
    func joining(_ machine: SimulatedMachine) -> (cluster: RunningCluster, own: Member)? {
        guard machine.number >= settings.members, let cluster = newestCluster,
            let own = cluster.members[machine.memberID]
        else { return nil }
        return (RunningCluster(id: cluster.id, members: cluster.sortedMembers), own)
    }

    /// The list of members on the member that has applied most.
    var newestCluster: Cluster? {
        machines.compactMap(\.process).max { $0.core.appliedIndex < $1.core.appliedIndex }?.core.applier.cluster
    }

    /// Since when a member is connected with another, in milliseconds on the clock of the former.
    func activeSince(_ id: UInt64, on process: MemberProcess) -> Int64? {
        guard let number = numbers[id], let other = machines[number].process else { return nil }
        let own = process.machine.number
        let isBlocked = network[own, number].isBlocked || network[number, own].isBlocked
        guard !isBlocked else { return nil }
        // A run is shorter than the time for which a member must be connected to count as healthy.
        return process.machine.clockOffset + other.startedAt / 1_000 - Self.connectedBefore
    }

    /// The others notice soon that a process has ended, unless the way to it is barred.
    func announceEnd(of machine: SimulatedMachine) {
        for other in machines where other !== machine {
            guard !network[other.number, machine.number].isBlocked, !network[machine.number, other.number].isBlocked
            else { continue }
            other.process?.later(2_000) { [unowned self] in
                if machine.process == nil { machines[other.number].process?.tellRaft(.gone(machine.memberID)) }
            }
        }
    }

    /// A client was told of a revision.
    func note(revision: Int64) { newestRevision = max(newestRevision, revision) }

    /// Receivers open the streams, so of two processes with one id, the later gets the messages.
    private func receiver(of message: Message, from sender: SimulatedMachine) -> Int? {
        guard settings.hasOperator, sender.isAtHome else { return numbers[message.to] }
        let claimants = machines.compactMap(\.process).filter { $0.opened.memberID == message.to }
        return claimants.max { $0.startedAt < $1.startedAt }?.machine.number ?? numbers[message.to]
    }

    /// Takes a message of a member to the network.
    func send(_ message: Message, from machine: SimulatedMachine) {
        guard let to = receiver(of: message, from: machine), to != machine.number else { return }
        network.send(message, from: machine.number, to: to)
    }

    /// Takes a leader's snapshot with its database to another member, which keeps the file before it takes the message.
    func send(_ message: Message, with database: BackendSnapshot, from process: MemberProcess) {
        guard let to = numbers[message.to] else { return }
        recorder.note(.snapshotSent, process.machine.number, UInt64(to), message.snapshot?.metadata.index ?? 0)
        let target = machines[to]
        if !settings.hasOperator, let repair = target.repair, repair.repair.awaits(message) {
            injuries.donates(process, forRepairFrom: repair.startedAt)
        }
        // This would make a wrong majority, which the model cannot follow. Runs with an operator deliver it.
        let isWrong = SnapshotLabel(message)?.repair == nil && injuries.hasMisapplied(process)
        if isWrong { injuries.droppedSnapshot() }
        if !isWrong, transfers.takes(message, database, from: process, to: target) { return }
        network.transfer(from: process.machine.number, to: to) { [unowned self] isWhole in
            var succeeded = false
            if isWhole, !isWrong, let receiver = target.process, !receiver.isPaused, target.isAtHome {
                succeeded = target.receive(message, database, in: receiver.opened.snapshots)
                if succeeded { receiver.tellRaft(.messages([message])) }
            } else if isWhole, let receiver = target.repair {
                succeeded = target.receive(message, database, in: receiver.repair.directory.snapshots)
                if succeeded { receiver.take(message) }
            }
            simulator.after(1_000) {
                if process.isAlive { process.send(.loop(.snapshotReported(to: message.to, succeeded: succeeded))) }
            }
        }
    }

    private func deliver(_ message: Message, to number: Int) -> Bool {
        machines[number].repair?.noteCaller(message.from)
        guard let process = machines[number].process, process.opened.memberID == message.to else { return false }
        if process.core.applier.cluster.removed.contains(message.from) {
            // As the transport refuses a removed member, and says so.
            if let sender = numbers[message.from] {
                simulator.after(1_000) { [unowned self] in machines[sender].process?.tellRaft(.removedByPeers) }
            }
            return true
        }
        var message = message
        if settings.mistake == .followsAnyLeader, message.type == .append { message.context = [] }
        process.tellRaft(.messages([message]))
        return true
    }

    // MARK: What is the case

    /// The member that leads, as it and a quorum see it, and that has applied an entry of its term.
    var leader: MemberProcess? {
        let processes = machines.compactMap(\.process)
        guard
            let leader = processes.filter({ $0.consensus.isLeader }).max(by: { $0.consensus.term < $1.consensus.term })
        else {
            return nil
        }
        let followers = processes.filter {
            $0.consensus.term == leader.consensus.term && $0.consensus.leader == leader.core.settings.memberID
        }
        guard leader.consensus.hasAppliedInTerm, followers.count * 2 > leader.core.confState.voters.count else {
            return nil
        }
        return leader
    }
}
