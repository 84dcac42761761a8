import EtcdBackend
import EtcdDataDirectory
import EtcdDisk
import EtcdLineage
import EtcdMVCC
import EtcdMembership
import EtcdWireFormat

/// A person who does to the members' files whatever can be done to them, at any moment and to any number of members at once.
final class TiredOperator {
    enum Action: CaseIterable {
        case wipe
        /// From a backup of any member and any age.
        case restore
        /// Any member's `db` of any age, perhaps with its checksums, or that of another cluster.
        case copyDatabase
        /// An older copy of the member's own directory.
        case rollBack
        /// Another member's directory, with its id.
        case copyDirectory
        /// Machines go back to one moment, one after the other, while the rest run on.
        case revertMachine
        /// A machine runs on a clone of another's disk as that is now, beside the original, and later gets its own disk back.
        case cloneDisk
        case forceNewCluster
        case forgetForceFlag
        /// Removes what etcd does not know.
        case tidy
        /// Leaves the gap in the lineage that a snapshot of etcd leaves, since no simulated member is etcd.
        case skipTerm
        /// Leaves the followers as if they had joined by a snapshot of etcd, which goes on leading.
        case joinEtcd
        /// A value changes in the file of a stopped member, perhaps before it has checksums.
        case changeValue
        case misapply
        /// Answers a question without looking.
        case decide
    }

    private unowned let world: World
    private let ledger: Ledger
    private var random: SimulationRandom
    private var actions: [Action]
    private var copies: [(machine: Int, image: DirectoryImage)] = []
    /// The directories of all machines at some moments, the last of which is the one to go back to.
    private var moments: [[Int: DirectoryImage]] = []
    private var changes = 0
    private(set) var counts: [String: Int] = [:]

    init(world: World, ledger: Ledger) {
        self.world = world
        self.ledger = ledger
        var random = world.simulator.makeRandom()
        // Few kinds in a run, so that a cluster is left for the next mistake.
        actions = (0...random.below(3)).map { _ in random.pick(Action.allCases) }
        if random.one(in: 3) { actions.append(random.pick([.changeValue, .misapply])) }
        // A backup cannot be better than a store that is no longer what its log makes.
        if world.workloads.contains(.backup) {
            actions = actions.map { _ in
                random.pick([.wipe, .restore, .rollBack, .copyDirectory, .forceNewCluster, .tidy, .decide])
            }
        }
        self.random = random
    }

    func begin() {
        every(1_500_000) { [self] in keepCopy(of: random.pick(world.machines)) }
        if actions.contains(.revertMachine) { every(3_000_000) { [self] in keepMoment() } }
        every(random.pick([2_000_000, 4_000_000, 8_000_000])) { [self] in act() }
        every(random.pick([2_000_000, 5_000_000])) { [self] in takeAway() }
    }

    private func every(_ usual: Int64, _ body: @escaping () -> Void) {
        world.simulator.after(random.within(usual / 4...usual * 7 / 4)) { [self] in
            guard !world.isHealed else { return }
            body()
            every(usual, body)
        }
    }

    private func keepCopy(of machine: SimulatedMachine) {
        if let image = image(of: machine) { copies.append((machine.number, image)) }
    }

    private func keepMoment() {
        var moment: [Int: DirectoryImage] = [:]
        for machine in world.machines { moment[machine.number] = image(of: machine) }
        moments.insert(moment, at: random.below(moments.count + 1))
    }

    private func image(of machine: SimulatedMachine) -> DirectoryImage? {
        let image = try? machine.withoutFaults { try DirectoryImage(machine.disk) }
        return image?.files[DirectoryImage.database] == nil ? nil : image
    }

    /// Restarts `machine` on `image` after `delay` microseconds, unless the faults have ended by then.
    private func put(_ image: DirectoryImage, on machine: SimulatedMachine, after delay: Int64) {
        world.simulator.after(delay) { [self] in
            guard !world.isHealed else { return }
            ledger.operated()
            restart(machine, within: 500_000) {
                try wipe(machine)
                try image.plant(on: machine.disk)
            }
        }
    }

    /// Stops a member for so long that it needs a snapshot, often in exchange for those that are away.
    private func takeAway() {
        let away = world.machines.filter { !$0.hasProcess }
        restart(random.pick(world.machines), within: 12_000_000) {}
        if !random.one(in: 4) { for machine in away { machine.start() } }
    }

    private func act() {
        keepCopy(of: random.pick(world.machines))
        guard !copies.isEmpty else { return }
        let machines = world.machines.shuffled(using: &random)
        let count = random.one(in: 2) ? 1 : 1 + random.below(machines.count)
        if count > 1, random.one(in: 2) { for machine in machines { restart(machine, within: 6_000_000) {} } }
        var action = random.pick(actions)
        var source = random.pick(copies).image
        for machine in machines.prefix(count) {
            counts["\(action)", default: 0] += 1
            world.recorder.note(.operated, machine.number, 0, 0, 0, "\(action)")
            perform(action, on: machine, source)
            if random.one(in: 3) { action = random.pick(actions) }
            if random.one(in: 4) { source = random.pick(copies).image }
        }
    }

    private func perform(_ action: Action, on machine: SimulatedMachine, _ source: DirectoryImage) {
        let (disk, paths) = (machine.disk, MemberPaths(machine.configuration))
        let database = source.files[DirectoryImage.database] ?? []
        if action != .misapply { ledger.operated() }
        if action == .copyDatabase || action == .tidy { ledger.areLineagesTrue = false }
        switch action {
        case .wipe: restart(machine) { try wipe(machine) }
        case .restore:
            restart(machine) {
                try wipe(machine)
                try disk.plant(database, at: "backup", modifiedAt: nil)
                var restoration = SnapshotRestoration(snapshot: "backup")
                restoration.chunkSize = 10_000
                restoration.checksIntegrity = false
                restoration.logOptions.segmentSize = 16 << 10
                try restoration.restore(machine.configuration, on: disk)
            }
        case .copyDatabase:
            let foreign = random.one(in: 3) ? try? ofAnotherCluster(database) : nil
            let checksums = foreign == nil && random.one(in: 2) ? source.files[DirectoryImage.checksums] : nil
            restart(machine) {
                try disk.plant(foreign ?? database, at: paths.database, modifiedAt: nil)
                // Those of the same directory would make it an older copy of the member's own file.
                let incarnation = "\(paths.member)/incarnation"
                guard let checksums, let own = machine.contents(of: incarnation),
                    let theirs = source.files[incarnation],
                    own != theirs
                else { return }
                counts["copyChecksums", default: 0] += 1
                try disk.plant(checksums, at: paths.checksums, modifiedAt: nil)
            }
        case .rollBack, .copyDirectory:
            let fitting = copies.filter { ($0.machine == machine.number) == (action == .rollBack) }
            guard !fitting.isEmpty else { return }
            restart(machine) {
                try wipe(machine)
                try random.pick(fitting).image.plant(on: disk)
            }
        case .revertMachine:
            if let image = moments.last?[machine.number] {
                put(image, on: machine, after: random.within(0...3_000_000))
            }
        case .cloneDisk:
            guard let own = image(of: machine), let clone = image(of: random.pick(world.machines)) else { return }
            put(clone, on: machine, after: 0)
            put(own, on: machine, after: random.within(1_000_000...6_000_000))
        case .forceNewCluster: restart(machine) { machine.configuration.forcesNewCluster = true }
        case .forgetForceFlag: restart(machine) { ForgottenForceFlag(machine: machine).begin() }
        case .tidy:
            restart(machine) {
                for name in try disk.list(paths.member) where name != "wal" && name != "snap" {
                    try disk.remove("\(paths.member)/\(name)")
                }
            }
        case .skipTerm:
            restart(machine) {
                let file = HistoryFile(beside: "\(paths.member)/snap", on: disk)
                guard var record = file.read(), record.lineage.origin != nil,
                    let term = record.lineage.terms.dropFirst(2).dropLast().last
                else { return }
                // In its encoding, later terms add to the earlier ones, and a later end replaces the first.
                var rest = WireWriter()
                rest.varint(3, record.lineage.through)
                for later in record.lineage.terms where later.first > term.last {
                    for number in [later.number, later.first, later.last, UInt64(later.fingerprint)] {
                        rest.alwaysVarint(4, number)
                    }
                }
                let bytes = record.lineage.at(term.first - 1).at(term.last).encoded + rest.bytes
                record.lineage = bytes.withUnsafeBytes { Lineage(decoding: $0) } ?? record.lineage
                try file.write(record)
            }
        case .joinEtcd:
            guard let leader = world.leader else { return }
            leader.machine.tellsHistory = false
            for process in world.machines.compactMap(\.process) where process !== leader {
                let through = process.core.history.record.lineage.through
                process.core.history.record.lineage = Lineage(origin: nil).at(through)
                ledger.forgot(on: process.machine)
            }
        case .changeValue:
            restart(machine) {
                var bytes = machine.contents(of: paths.database) ?? []
                let places = bytes.ranges(of: Ledger.value.utf8)
                guard !places.isEmpty else { return }
                bytes.replaceSubrange(random.pick(places), with: nextWrongValue())
                try disk.plant(bytes, at: paths.database, modifiedAt: nil)
                if !random.one(in: 3) { try disk.remove(paths.checksums) }
            }
        case .misapply: misapply(on: machine)
        case .decide:
            let hasOtherStore = machine.repair != nil || machine.process?.loop.refusesClients == true
            guard hasOtherStore || machine.process?.core.history.record.lostEntries != nil else { return }
            let decision: Decision = hasOtherStore ? random.pick([.giveWay, .keep]) : .giveUpEntries
            machine.withoutFaults { try? DecisionFile(in: paths.member, on: disk).write(decision) }
        }
    }

    /// What `database` has become in a cluster with the same members, such as that of a drill.
    private func ofAnotherCluster(_ database: [UInt8]) throws -> [UInt8] {
        let disk = MemoryDisk()
        try disk.plant(database, at: "db", modifiedAt: nil)
        let backend = try Backend(disk: disk, path: "db")
        defer { backend.close() }
        let store = try Store(backend: backend)
        let (keys, start) = (try store.contents().keys.sorted(), store.currentRevision)
        if !keys.isEmpty, random.one(in: 2) {
            let key = random.pick(keys)
            counts["deleteInDrill", default: 0] += 1
            ledger.acknowledged.remove(key)
            store.begin()
            store.deleteRange(key: Array(key.utf8), end: nil)
            _ = store.end()
            if random.one(in: 3) {
                try store.compact(at: store.currentRevision)
                while store.compactionPending { _ = store.compactionStep() }
            }
        } else {
            for number in 0...random.below(200) {
                store.begin()
                store.put(key: Array("foreign\(number)".utf8), value: nextWrongValue(), lease: 0)
                _ = store.end()
            }
        }
        let entries = UInt64(store.currentRevision - start) + UInt64(random.below(random.pick([10, 2_000])))
        backend.setConsistentIndex(backend.consistentIndex + entries, term: backend.term)
        try backend.commitNow()
        let file = try disk.open("db", .read)
        defer { file.close() }
        return try file.read(at: 0, count: file.size())
    }

    /// A command that fails goes unnoticed.
    private func restart(_ machine: SimulatedMachine, within longest: Int64 = 3_000_000, _ change: () throws -> Void) {
        if machine.powerIsLost { machine.losePower() } else { machine.kill() }
        machine.withoutFaults { try? change() }
        machine.retired = nil
        machine.start(after: random.within(0...longest))
    }

    private func wipe(_ machine: SimulatedMachine) throws {
        guard machine.disk.exists(DirectoryImage.folder) else { return }
        try machine.disk.remove(DirectoryImage.folder)
        try machine.disk.synchronizeDirectory(".")
    }

    /// No two members go wrong in the same way by themselves.
    private func nextWrongValue() -> [UInt8] {
        changes += 1
        return Array("\(changes)\(Ledger.value)".utf8.prefix(Ledger.value.utf8.count))
    }

    private func misapply(on machine: SimulatedMachine) {
        let wrong = nextWrongValue()
        var index: UInt64?
        machine.process?.core.misreading = { entry in
            guard index ?? entry.index == entry.index, let place = entry.data.firstRange(of: Ledger.value.utf8) else {
                return entry
            }
            index = entry.index
            var entry = entry
            entry.data.replaceSubrange(place, with: wrong)
            return entry
        }
    }
}

extension World {
    /// Whether the first peer that answers keeps the member without a log on `machine` from founding its cluster again.
    func objects(toFounderOn machine: SimulatedMachine) -> Bool {
        let configuration = machine.configuration
        let peers = machines.filter { !network[machine.number, $0.number].isBlocked }.compactMap(\.responsiveProcess)
        guard !DataDirectory.exists(configuration, on: machine.disk), let cluster = peers.first?.core.applier.cluster,
            let founders = try? configuration.initialCluster().members(token: configuration.initialClusterToken),
            let own = founders.first(where: { $0.name == machine.name })
        else { return false }
        return RunningCluster(id: cluster.id, members: cluster.sortedMembers).objection(toFounder: own, of: founders)
            != nil
    }
}
