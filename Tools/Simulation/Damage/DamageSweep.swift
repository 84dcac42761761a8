import EtcdDisk
import EtcdMembership
import EtcdRaftMessages

/// Damages a data directory in every kind of place, and cuts the power at every operation; see `docs/internals/damage.md`.
///
/// The seed decides what the directory has been through, and which place of each kind is hit.
package struct DamageSweep {
    /// What came of the cases of one seed.
    package struct Report: Sendable {
        /// How many cases had each outcome.
        package var outcomes: [String: Int] = [:]
        package var violations: [String] = []

        package init() {}
    }

    /// What the directory is made of: enough for several segments and snapshots, and a tree with a branch.
    private static let writes = 45
    /// A power loss needs a run of its own for each operation, so that history is shorter.
    private static let writesBeforePowerLoss = 9
    /// Later than any history ends, in milliseconds.
    private static let laterTime: Int64 = 1_000_000

    private let seed: UInt64
    private let style: SweepMember.Style
    private let stop: SweepMember.Stop
    private let trace: ((String) -> Void)?
    private var report = Report()
    private var count = 0
    /// Only every so manieth case is run.
    private let stride: Int

    /// Eight seeds in a row have every combination of a large or a small store, a short or a whole log, and an orderly stop or a
    /// kill. `trace` hears of each case before it runs.
    package init(seed: UInt64, stride: Int = 1, trace: ((String) -> Void)? = nil) {
        self.seed = seed
        self.stride = stride
        self.trace = trace
        style = SweepMember.Style(snapshotCount: seed & 4 == 0 ? 6 : 100_000, isLarge: seed & 1 == 1)
        stop = seed & 2 == 0 ? .orderly : .kill
    }

    package consuming func run() -> Report {
        do {
            try sweepFiles()
            try sweepPowerLoss()
        } catch {
            report.violations.append("seed \(seed), without damage: \(error)")
        }
        return report
    }

    /// Runs one case, which returns its outcome.
    private mutating func attempt(_ name: String, _ body: (SimulationRandom) throws -> String) {
        count += 1
        guard count % stride == Int(seed % UInt64(stride)) else { return }
        trace?(name)
        do {
            let outcome = try body(SimulationRandom(seed: seed << 20 &+ UInt64(count)))
            report.outcomes[outcome, default: 0] += 1
            trace?("    \(outcome)")
        } catch {
            report.violations.append("seed \(seed), \(name): \(error)")
        }
    }

    private func newTrial() throws -> SweepTrial {
        try SweepTrial(style, possible: [ExpectedStore()], at: 1_000, SimulationRandom(seed: seed))
    }

    /// What a directory goes through. `reached` is called after each step.
    private func live(_ trial: SweepTrial, writes: Int, reached: () throws -> Void = {}) throws {
        try trial.start()
        let defragments = writes < Self.writes || trial.random.one(in: 3)
        for step in 0..<writes {
            switch step {
            case 1, writes - 5: try trial.write(.grant(Int64(step)))
            case 2, writes - 2: try trial.write(.addRole("role \(step)"))
            case writes * 2 / 3: try trial.compact()
            default: try trial.writeSome()
            }
            if defragments && step == writes / 3 { try trial.defragment() }
            // The last writes are in the log alone, unless an orderly stop follows.
            if step < writes - 3 && trial.random.one(in: 3) { trial.cluster.pass(150) }
            try reached()
        }
    }

    // MARK: Damaged files

    private mutating func sweepFiles() throws {
        let life = try newTrial()
        var states: [ExpectedStore] = [ExpectedStore()]
        var earlier: [DirectoryImage] = []
        try live(life, writes: Self.writes) { [style = self.style] in
            states.append(life.expected)
            if states.count == Self.writes - 1, style.isLarge {
                // The last of the earlier images has what a stop saves.
                life.member.stop(.orderly, &life.random)
                earlier.append(try DirectoryImage(life.member.disk))
                try life.start()
            } else if states.count % 7 == 0 {
                earlier.append(try DirectoryImage(life.member.disk))
            }
        }
        guard let core = life.member.core else { throw SweepTrial.Refused() }
        let sender = Sender(
            id: core.settings.memberID, term: core.term, tree: core.applier.keyTree.encoded(),
            cluster: RunningCluster(id: core.applier.cluster.id, members: core.applier.cluster.sortedMembers))
        life.member.leavesFreeList = seed & 4 == 0
        life.member.stop(stop, &life.random)
        var sound = try DirectoryImage(life.member.disk)
        // Every third directory is as etcd or an earlier version leaves it.
        let hasChecksums = seed % 3 != 0
        if !hasChecksums { sound.files[DirectoryImage.checksums] = nil }
        guard let map = DatabaseMap(sound.files[DirectoryImage.database] ?? []) else {
            throw SweepViolation(description: "the database is malformed")
        }
        try life.require(
            map.places.contains { $0.kind == DatabaseMap.listed } == (life.member.leavesFreeList && stop == .orderly),
            "the list of free pages is not where it is meant to be")
        // Its own snapshots would hide from a new member what the damage has done to the log.
        let style = SweepMember.Style(isLarge: self.style.isLarge)
        func possible(from index: UInt64) -> [ExpectedStore] {
            Array(states[(states.lastIndex { $0.index <= index } ?? 0)...])
        }
        for damage in DamageCase.all(in: sound, earlier: earlier.count, &life.random) {
            let damaged = damage.apply(to: sound, earlier: earlier)
            guard damaged.files != sound.files else { continue }
            attempt("\(damage)") { random in
                let blind = BlindSpot(damage, sound: sound, damaged: damaged, map)
                let trial = try SweepTrial(style, possible: [life.expected], at: Self.laterTime, random)
                // What the format cannot tell, checksums do.
                let isTold = hasChecksums && damage.path == DirectoryImage.database
                trial.hasChecksums = hasChecksums
                switch blind {
                case .endOfLog(let kept)?: trial.possible = possible(from: max(kept, map.consistentIndex))
                case .contents?, .earlierPage?: trial.isKnown = isTold
                case nil: break
                }
                var seemsCompacted = false
                if case .contents? = blind, let after = DatabaseMap(damaged.files[damage.path] ?? []) {
                    seemsCompacted = after.compacted > map.compacted
                }
                trial.seemsCompacted = seemsCompacted && !isTold
                // Damage to the checksums must not condemn the database.
                trial.isDamaged = damage.path != DirectoryImage.checksums
                try damaged.plant(on: trial.member.disk)
                let isThrough = try trial.followUp()
                // To tell of damage does not excuse having done it.
                if damage.path != DirectoryImage.database || damage.extent.map(map.isLive) == false,
                    damaged.files[DirectoryImage.database] != nil,
                    let after = try DirectoryImage(trial.member.disk).files[DirectoryImage.database]
                {
                    try trial.require(DatabaseMap(after) != nil, "it has ruined a database that was whole")
                }
                if damage.path == DirectoryImage.database, let database = damaged.files[damage.path] {
                    trial.possible = [possible(from: map.consistentIndex)[0]]
                    // The file travels without its checksums.
                    (trial.isKnown, trial.seemsCompacted) = (blind == nil, seemsCompacted)
                    try sender.send(database, at: map.consistentIndex, trial)
                    if hasChecksums { try trial.salvage(damaged) { possible(from: $0 ?? map.consistentIndex)[0] } }
                }
                if trial.hasReported { return "reported" }
                guard isThrough else { return "refused" }
                return blind.flatMap { isTold ? nil : "cannot be told: \($0.name)" } ?? "right"
            }
        }
        guard style.isLarge else { return }
        try sweepPowerLossOfNewMember(sound, life.expected)
    }

    /// A leader that sends its file as it is, as etcd and earlier releases do.
    private struct Sender {
        var id: UInt64
        var term: UInt64
        var tree: [UInt8]
        var cluster: RunningCluster

        func send(_ database: [UInt8], at index: UInt64, _ trial: SweepTrial) throws {
            let own = Member(id: id ^ 1, peerURLs: [SweepMember.url(1)], isLearner: true)
            let other = try SweepMember(number: 1, SweepMember.Style())
            other.joining = (RunningCluster(id: cluster.id, members: cluster.members + [own]), own)
            other.start(at: 1_000)
            let place = SnapshotMetadata(
                confState: ConfState(voters: [id], learners: [own.id]), index: index, term: term)
            let message = Message(
                type: .snapshot, to: own.id, from: id, term: term, snapshot: Snapshot(data: tree, metadata: place))
            guard other.receive(message, database: { try database.withUnsafeBytes($0) }) else { return }
            SweepCluster(other, at: 1_000).run { other.core?.appliedIndex != 0 }
            try trial.requireSound(other, "a member that is sent the file")
        }
    }

    // MARK: Power loss

    private mutating func sweepPowerLoss() throws {
        let whole = try newTrial()
        try live(whole, writes: Self.writesBeforePowerLoss)
        whole.member.stop(.orderly, &whole.random)
        let sweep = self
        for operation in 1...whole.member.disk.operations {
            attempt("power loss at operation \(operation)") { random in
                let trial = try sweep.newTrial()
                trial.member.disk.faults.powerLoss = operation
                do { try sweep.live(trial, writes: Self.writesBeforePowerLoss) } catch is SweepTrial.Refused {}
                trial.random = random
                trial.member.stop(.orderly, &trial.random)
                trial.member.disk.crash(random: &trial.random)
                try trial.requireChecksums()
                _ = try trial.followUp()
                return "right after a power loss"
            }
        }
    }

    private mutating func sweepPowerLossOfNewMember(_ image: DirectoryImage, _ expected: ExpectedStore) throws {
        let style = style
        func join(_ random: SimulationRandom, powerLoss: Int?) throws -> Int {
            let trial = try SweepTrial(style, possible: [expected], at: Self.laterTime, random)
            try image.plant(on: trial.member.disk)
            try trial.start()
            let other = try trial.addMember()
            other.disk.faults.powerLoss = powerLoss
            other.start(at: trial.cluster.now)
            trial.cluster.run { other.isReady || other.disk.hasLostPower }
            let operations = other.disk.operations
            other.stop(.powerLoss, &trial.random)
            other.start(at: trial.cluster.now)
            try trial.awaitCatchingUp(of: other)
            return operations
        }
        for operation in 1...(try join(SimulationRandom(seed: seed), powerLoss: nil)) {
            attempt("power loss of a new member at operation \(operation)") { random in
                _ = try join(random, powerLoss: operation)
                return "right after a power loss"
            }
        }
    }
}
