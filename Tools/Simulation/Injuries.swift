import EtcdBolt
import EtcdDataDirectory
import EtcdMemberCore
import EtcdRaftMessages

/// Damages the databases of a minority of the members, and judges their repairs.
final class Injuries {
    enum Kind {
        /// Bytes of the file have changed. No client may get a wrong answer.
        case bytes
        /// An entry was applied wrongly, to a key that no client reads: until the next comparison nobody can know.
        case misapplied
    }

    static let (rightValue, wrongValue) = ("as-it-was-put", "as-it-was-not")
    /// The meta pages. A running member does not read them again, and `simulate --damage` covers them.
    private static let metaBytes = 8_192
    private static let sectorBytes = 512

    private unowned let world: World
    private var random: SimulationRandom
    /// The members that are not healed yet, by machine.
    private var open: [Int: (kind: Kind, number: Int)] = [:]
    private var count = 0
    /// The machines that were ever injured; no other may be repaired.
    private var injured: Set<Int> = []
    /// The last flip on each machine, with its sector as it was and as it became.
    private var flips: [Int: (offset: Int, right: [UInt8], wrong: [UInt8])] = [:]
    /// Whether the operator has had a member repaired.
    private(set) var hasIntervened = false
    /// The files that repairs have set aside.
    private var setAside: [(machine: SimulatedMachine, path: String)] = []
    /// When each machine last gave its hash to each other one.
    private var hashesGiven: [Int: [Int: Int64]] = [:]

    init(world: World) {
        self.world = world
        random = world.simulator.makeRandom()
        if world.settings.hasOperator { injured = Set(0..<world.settings.members) }
    }

    func has(_ machine: SimulatedMachine) -> Bool { open[machine.number] != nil }

    var areHealed: Bool { open.isEmpty && world.machines.allSatisfy { $0.repair == nil } }

    /// Whether removals have left an injured member without the majority that its repair needs: in a cluster of two, or where
    /// one that has not heard of a removal still waits for the removed member's vote.
    var lackMajority: Bool {
        guard !areHealed, world.machines.contains(where: { $0.retired != nil }) else { return false }
        // A member that is down for another reason is no excuse, and neither is a follower's old view while there is a leader.
        let lost = Set(world.machines.filter { $0.retired != nil || $0.isInjured }.map(\.memberID))
        let cores = world.machines.compactMap(\.process?.core)
        let leaders = cores.filter(\.isLeader)
        return (leaders.isEmpty ? cores : leaders).map(\.confState.voters).contains { voters in
            !voters.isEmpty && 2 * voters.count(where: lost.contains) >= voters.count
        }
    }

    // MARK: Injuries

    /// Whether `machine` is injured now. A repair needs a healthy majority, and a member that knows its cluster.
    private func begin(_ kind: Kind, on machine: SimulatedMachine) -> Bool {
        let affected = world.machines.count { has($0) || $0.repair != nil }
        guard affected < (world.settings.members - 1) / 2, !has(machine), let process = machine.process,
            process.core.applier.cluster.members[machine.memberID]?.clientURLs.isEmpty == false,
            let cluster = world.newestCluster, cluster.members.values.allSatisfy({ !$0.clientURLs.isEmpty })
        else { return false }
        count += 1
        open[machine.number] = (kind, count)
        injured.insert(machine.number)
        world.recorder.note(.injured, machine.number, 0, 0, 0, "\(kind)")
        scrub(machine, count)
        return true
    }

    func damageRunning(_ machine: SimulatedMachine) {
        guard begin(.bytes, on: machine) else { return }
        // Only the scrub notices a removal, and has the file written back.
        guard machine.process?.backendWork.work.scrub != nil, random.one(in: 4) else { return flipBit(on: machine) }
        machine.mayLackChecksums = true
        machine.withoutFaults { try? machine.disk.remove(MemberPaths(machine.configuration).database) }
    }

    func damageStopped(_ machine: SimulatedMachine) {
        guard begin(.bytes, on: machine) else { return }
        machine.beforeStart = { [self] in
            let path = MemberPaths(machine.configuration).database
            machine.withoutFaults {
                switch random.below(4) {
                case 0:
                    machine.mayLackChecksums = true
                    try? machine.disk.remove(path)
                case 1:
                    machine.mayLackChecksums = true
                    if let bytes = machine.contents(of: path) {
                        cut(path, to: random.below(bytes.count + 1), on: machine)
                    }
                default: flipBit(on: machine)
                }
            }
        }
        if random.one(in: 2) { return machine.process?.terminate() ?? () }
        machine.kill()
        machine.start(after: random.delay(around: 200_000))
    }

    /// Whether a key is of those that members may apply wrongly.
    static func isProbe(_ key: String) -> Bool { key.hasPrefix("~~") }

    func misapply(on machine: SimulatedMachine) {
        // With the flags of this workload the leader raises the alarm instead.
        guard !world.workloads.contains(.hashChecks), begin(.misapplied, on: machine), let process = machine.process
        else { return }
        let (right, wrong) = (Array(Self.rightValue.utf8), Array(Self.wrongValue.utf8))
        process.core.misreading = { entry in
            guard entry.data.count < 100, let place = entry.data.firstRange(of: right) else { return entry }
            var entry = entry
            entry.data.replaceSubrange(place, with: wrong)
            return entry
        }
        process.propose(.put, Requests.put("~~\(count)", Self.rightValue)) { _ in }
    }

    private func cut(_ path: String, to length: Int, on machine: SimulatedMachine) {
        let file = try? machine.disk.open(path, .write)
        try? file?.truncate(to: length)
        file?.close()
    }

    /// Most of a small file is zeros that nobody reads, so the bit is in another byte.
    private func flipBit(on machine: SimulatedMachine) {
        let (path, start) = (MemberPaths(machine.configuration).database, Self.metaBytes)
        guard let bytes = machine.contents(of: path), bytes.count > start else { return }
        let offset = (0..<200).lazy.map { _ in start + self.random.below(bytes.count - start) }.first { bytes[$0] != 0 }
        guard let offset else { return }
        let sector = offset / Self.sectorBytes * Self.sectorBytes
        let right = Array(bytes[sector...].prefix(Self.sectorBytes))
        var wrong = right
        wrong[offset - sector] ^= 1 << UInt8(random.below(8))
        flips[machine.number] = (sector, right, wrong)
        write([wrong[offset - sector]], at: offset, on: machine)
    }

    private func write(_ bytes: [UInt8], at offset: Int, on machine: SimulatedMachine, durably: Bool = false) {
        machine.withoutFaults {
            let file = try? machine.disk.open(MemberPaths(machine.configuration).database, .write)
            try? file?.write(bytes, at: offset)
            if durably { try? file?.synchronize() }
            file?.close()
        }
    }

    /// A start without checksums cannot tell a flipped bit from data. `simulate --damage` covers what holds then.
    func undoUndetectableFlip(on machine: SimulatedMachine) {
        let path = MemberPaths(machine.configuration).database
        guard has(machine), let flip = flips[machine.number],
            machine.contents(of: path)?.dropFirst(flip.offset).starts(with: flip.wrong) == true
        else { return }
        // A later power loss must not keep the flip and lose its undoing.
        if checksumOrigin(on: machine) != .stored { write(flip.right, at: flip.offset, on: machine, durably: true) }
    }

    /// Nil if the database cannot be opened.
    private func checksumOrigin(on machine: SimulatedMachine) -> ChecksumOrigin? {
        let path = MemberPaths(machine.configuration).database
        var options = DatabaseOptions()
        (options.readOnly, options.checksums) = (true, ChecksumFile(beside: path, on: machine.disk))
        let database = machine.withoutFaults { try? Database(disk: machine.disk, path: path, options: options) }
        defer { machine.withoutFaults { database?.close() } }
        return database?.checksumOrigin
    }

    /// Has the member read its whole file now and then, until it is repaired or the injury has turned out harmless.
    private func scrub(_ machine: SimulatedMachine, _ number: Int) {
        world.simulator.after(random.within(300_000...2_000_000)) { [self] in
            guard let (kind, current) = open[machine.number], current == number else { return }
            if machine.retired != nil { return open[machine.number] = nil }
            scrub(machine, number)
            guard let process = machine.process, machine.beforeStart == nil else { return }
            process.core.misreading = nil
            guard machine.disk.exists(MemberPaths(machine.configuration).database) else { return }
            process.ask({ .database($0) }) { [self] copy in
                let isWhole = (try? machine.withoutFaults { try copy.snapshot.get().check() }) != nil
                guard isWhole, kind == .bytes || !hasMisapplied(process), open[machine.number]?.number == number else {
                    return
                }
                open[machine.number] = nil
            }
        }
    }

    func hasMisapplied(_ process: MemberProcess) -> Bool {
        guard open[process.machine.number]?.kind == .misapplied else { return false }
        var isFound = false
        let wrong = Array(Self.wrongValue.utf8)
        try? process.core.applier.backend.view().forEach(fromMain: 0) { _, value in
            isFound = value.count < 100 && value.indices.contains { value[$0...].starts(with: wrong) }
            return !isFound
        }
        return isFound
    }

    /// A member has logged that no majority shows who is right. If that is still so long after the trouble has ended, because the
    /// third needs a snapshot, the operator has the wrong one repaired.
    func disputed(by member: SimulatedMachine) {
        world.recorder.check(!injured.isEmpty, "m\(member.number) finds that healthy members differ")
        callOperator(if: { true })
    }

    /// The snapshot of a member that has applied wrongly was dropped on its way. The quorum may depend on it.
    func droppedSnapshot() {
        world.recorder.note(.wrongSnapshotDropped, 0)
        if world.isHealed { callOperator { [self] in world.leader == nil } }
    }

    private func callOperator(if isNeeded: @escaping () -> Bool) {
        world.simulator.after(3_000_000) { [self] in
            let processes = world.members.compactMap(\.process)
            // A dispute outlasts an election, so an operator who comes during one looks again.
            guard world.isHealed, let leader = processes.first(where: \.consensus.isLeader) else {
                return callOperator(if: isNeeded)
            }
            // Without those that need a snapshot, the leader may have no quorum.
            guard isNeeded(),
                processes.contains(where: { $0.core.appliedIndex + 1 < leader.consensus.firstAvailableIndex })
            else { return }
            // It may have been outvoted on older revisions, which does not show that the leader is right.
            let withdrawn = world.members.first {
                $0.repair != nil && open[$0.number]?.kind == .misapplied
                    && leader.core.history.record.opponents.contains($0.memberID)
            }
            if let withdrawn {
                needsDecision(withdrawn)
                try? DecisionFile(in: MemberPaths(withdrawn.configuration).member, on: withdrawn.disk).write(.giveWay)
            }
            guard let wrong = processes.first(where: hasMisapplied)?.machine else { return }
            hasIntervened = true
            needsDecision(wrong)
            wrong.kill()
            try? DirectoryMark.repair.set("", MemberPaths(wrong.configuration), on: wrong.disk)
            wrong.start(after: 0)
        }
    }

    // MARK: Repairs

    func needsDecision(_ machine: SimulatedMachine) {
        world.recorder.note(.decisionNeeded, machine.number)
        // Without its checksums, a flipped value cannot be told from a write that the cluster lacks, and must not be replaced unasked.
        let mayBeWrite =
            machine.repair?.repair.directory.hasOwnWrites == true && checksumOrigin(on: machine) ?? .stored != .stored
        world.recorder.check(
            open[machine.number]?.kind != .bytes || mayBeWrite,
            "m\(machine.number) has a corrupt file, and waits for a person")
    }

    func gaveHash(_ machine: SimulatedMachine, to asker: SimulatedMachine) {
        hashesGiven[asker.number, default: [:]][machine.number] = world.simulator.now
    }

    func repairBegins(on machine: SimulatedMachine, _ cause: String) {
        world.recorder.note(.repairBegan, machine.number, 0, 0, 0, cause)
        world.recorder.check(
            injured.contains(machine.number), "m\(machine.number) is healthy, and is repaired: \(cause)")
    }

    /// `donor` is about to send its store for a repair that began at `start`.
    func donates(_ donor: MemberProcess, forRepairFrom start: Int64) {
        let agreeing = hashesGiven[donor.machine.number, default: [:]].values.count { $0 >= start }
        // A voter may have been added since the hashes were asked for.
        let voters = min(donor.core.confState.voters.count, world.settings.members)
        world.recorder.check(
            2 * (agreeing + 1) > voters, "m\(donor.machine.number) gives its store for a repair without a majority")
    }

    /// Runs `install`, which returns where the damaged file has gone.
    func install(on machine: SimulatedMachine, _ install: () throws -> String?) rethrows {
        let hasFile = machine.disk.exists(MemberPaths(machine.configuration).database)
        let path = try install()
        if hasFile { setAside.append((machine, path ?? "nowhere")) }
        if world.settings.mistake == .deletesDamagedFile, let path { try? machine.disk.remove(path) }
        world.recorder.note(.repaired, machine.number)
        if machine.beforeStart == nil { open[machine.number] = nil }
    }

    func checkDamagedFiles() {
        for (machine, path) in setAside {
            world.recorder.check(
                machine.disk.exists(path), "m\(machine.number) has not kept its damaged file at \(path)")
        }
    }
}
