import EtcdConfiguration
import EtcdDataDirectory
import EtcdDisk
import EtcdMemberCore
import EtcdMembership

/// A machine with a disk on which one member runs, again and again.
final class SimulatedMachine {
    /// How fast the disk is, in microseconds.
    struct DiskSpeed {
        /// The usual time of a synchronisation.
        var synchronization: Int64
        /// No synchronisation ends before this time.
        var stalledUntil: Int64 = 0
        /// The longest time of a synchronisation while conditions last.
        var lasting: Int64?
        /// No synchronisation ends while this is set.
        var isStopped = false
    }

    let number: Int
    let name: String
    /// The id that the member has in the cluster; 0 until it is added.
    var memberID: UInt64
    let disk: MemoryDisk
    var configuration: MemberConfiguration
    /// What the machine's monotonic clock is ahead of the simulator's, in milliseconds.
    let clockOffset: Int64
    var diskSpeed: DiskSpeed
    /// Whether the disk was told to fail: an end of the process is then no wonder.
    var diskIsFaulty = false
    /// Whether the next start may find no checksums: the database is new or another program's, or the disk was full.
    var mayLackChecksums = true
    /// Why the member must not be started again; nil while it may.
    var retired: String?
    private(set) var process: MemberProcess?
    /// A process that serves nobody any more, and finishes its work on the disk.
    private var stopping: MemberProcess?
    /// What runs in place of a process while the member is repaired.
    private(set) var repair: RepairProcess?
    /// What happens to the files before the next start.
    var beforeStart: (() -> Void)?
    /// Whether the operator defragments the database before the next start.
    var defragmentsOffline = false
    /// Whether the operator has left `--force-new-cluster` in the settings.
    var keepsForceFlag = false
    var conditions = ConditionTimes()
    /// If not, it responds to no comparison until the world is healed.
    var tellsHistory = true
    private(set) var runs: UInt64 = 0
    /// Whether the last process ended while it rewrote its database file.
    private var endedInDefragmentation = false
    /// Set when the next start is planned.
    private var startsAt: Int64?

    unowned let world: World
    private let simulator: Simulator
    private var random: SimulationRandom

    init(
        number: Int, name: String, memberID: UInt64, configuration: MemberConfiguration, world: World,
        synchronization: Int64
    ) {
        self.number = number
        self.name = name
        self.memberID = memberID
        self.configuration = configuration
        self.world = world
        simulator = world.simulator
        random = world.simulator.makeRandom()
        disk = MemoryDisk(seed: random.next())
        clockOffset = random.within(1_000...1_000_000)
        diskSpeed = DiskSpeed(synchronization: synchronization)
    }

    /// Milliseconds of its clock.
    var clock: Int64 { clockOffset + simulator.now / 1_000 }

    var isRunning: Bool { process != nil }

    /// The process, unless it is paused.
    var responsiveProcess: MemberProcess? {
        guard let process, !process.isPaused else { return nil }
        return process
    }

    // MARK: Its life

    /// Starts the member from what its disk holds.
    func start() {
        startsAt = nil
        guard process == nil, repair == nil, retired == nil else { return }
        guard stopping == nil else { return start(after: 20_000) }
        if world.settings.hasOperator, world.objects(toFounderOn: self) { return start(after: 500_000) }
        runs += 1
        // The power may have gone as the process ended, after which nobody asked the disk for anything.
        if powerIsLost { cutPower() }
        beforeStart.take()?()
        if defragmentsOffline && !isInjured {
            defragmentsOffline = false
            defragmentOffline()
            if powerIsLost { cutPower() }
        }
        if runs.isMultiple(of: 5), !isInjured { loseSnapshotFile() }
        if mayLackChecksums { world.injuries.undoUndetectableFlip(on: self) }
        if !isInjured, endedInDefragmentation || random.one(in: 3) { checkOffline() }
        do {
            let process = try MemberProcess(self, world: world, random: random.fork())
            // The last files that a start reads are optional, so it may not have noticed.
            if powerIsLost { throw StartError("the power went during the start") }
            self.process = process
            endedInDefragmentation = false
            let leftover = process.paths.database + ".tmp"
            world.recorder.check(!disk.exists(leftover), "m\(number) has started and \(leftover) is still there")
            world.recorder.note(
                .started, number, runs, process.consensus.log.lastIndex, process.core.appliedIndex,
                process.core.applier.backend.database.checksumOrigin.map { "checksums \($0)" } ?? "")
            if process.core.applier.store.hasSavedIndex { world.recorder.note(.startedFromSavedIndex, number) }
            if process.core.applier.backend.database.hasSavedFreeList {
                world.recorder.note(.startedFromSavedFreeList, number)
            }
            configuration.forcesNewCluster = keepsForceFlag
            if !world.settings.hasOperator {
                checkChecksums(of: process)
                // As a leader it could repair nobody who has stopped within that part.
                let unseen = process.core.history.record.lineage.lastUnseen
                world.recorder.check(unseen == 0, "m\(number) has lost its history up to entry \(unseen)")
                world.observer.started(process)
            }
            process.checkStore(when: "start")
            for other in world.machines where other !== self {
                other.process?.tellRaft(.connected(process.opened.memberID))
            }
            process.begin()
        } catch let error as StartError where error.isDatabaseCorrupt && !powerIsLost {
            beginRepair(DatabaseDamage(error.description))
        } catch {
            world.recorder.note(.startFailed, number, runs, 0, 0, "\(error)")
            // A member that joins needs another that tells it of the cluster.
            let mayJoinLater = number >= world.settings.members && !DataDirectory.exists(configuration, on: disk)
            if !mayFail && !mayJoinLater {
                world.recorder.violate("m\(number) cannot start: \(error)")
            }
            if powerIsLost { cutPower() }
            start(after: 500_000)
        }
    }

    /// New checksums vouch for any damage, so a start makes them only with a reason.
    private func checkChecksums(of process: MemberProcess) {
        let database = process.core.applier.backend.database
        world.recorder.check(mayLackChecksums || !database.hasNewChecksums, "m\(number) has lost its checksums")
        // New checksums may be for a commit whose sync has failed, which a power loss takes back. And a leader's database
        // that was never installed counts from the moment that the entries up to it are committed.
        let waiting = withoutFaults { try? disk.list(process.paths.snapshots) }?.contains { $0.hasSuffix(".snap.db") }
        mayLackChecksums =
            disk.faults.spaceLimit != nil || !database.storesChecksums || database.mayBeFreshCopy
            || database.hasNewChecksums && diskIsFaulty || waiting == true
    }

    /// Whether the database is damaged or may be.
    var isInjured: Bool {
        world.settings.hasOperator || world.injuries.has(self)
            || disk.exists(DirectoryMark.repair.path(MemberPaths(configuration)))
    }

    /// Whether the member may refuse to start or to go on.
    var mayFail: Bool { diskIsFaulty || powerIsLost || world.settings.hasOperator }

    /// False while it runs on a copy of another member's directory.
    var isAtHome: Bool { process?.opened.memberID ?? memberID == memberID }

    var decision: Decision? { withoutFaults { DecisionFile(in: MemberPaths(configuration).member, on: disk).read() } }

    func contents(of path: String) -> [UInt8]? {
        withoutFaults {
            guard let file = try? disk.open(path, .read) else { return nil }
            defer { file.close() }
            return try? file.read(at: 0, count: file.size())
        }
    }

    private func beginRepair(_ damage: DatabaseDamage) {
        (process ?? stopping)?.loop.leaveChecksums()
        kill()
        world.injuries.repairBegins(on: self, damage.description)
        // Most simulated damage is one bit. In every other run it counts as too wide for the member's own files.
        if damage.kind == .corrupt, runs.isMultiple(of: 2),
            withoutFaults({ DatabaseCorrection(MemberPaths(configuration), on: disk)?.write() }) != nil
        {
            return start(after: 0)
        }
        do {
            repair = try RepairProcess(self, damage: damage, random: random.fork())
            repair?.ask()
        } catch {
            fail("repair", error)
        }
    }

    /// Runs `body`, which only looks at the disk, as if nothing were wrong with that.
    func withoutFaults<Result>(_ body: () throws -> Result) rethrows -> Result {
        let faults = disk.faults
        disk.faults = MemoryDisk.Faults()
        defer { disk.faults = faults }
        return try body()
    }

    /// Starts the member later.
    func start(after delay: Int64) {
        let time = world.simulator.now + delay
        guard startsAt == nil else { return }
        startsAt = time
        world.simulator.at(time) { [self] in
            if startsAt == time { start() }
        }
    }

    /// The process is killed. What it had written is on its way to the disk and is not lost.
    func kill() {
        guard hasProcess else { return }
        world.recorder.note(.stopped, number)
        endProcess()
        disk.endProcess()
    }

    /// The process closes its ports.
    func withdraw() {
        guard let process else { return }
        stopping = process
        self.process = nil
        world.network.breakStreams(of: number)
        world.announceEnd(of: self)
        world.observer.ended(self)
    }

    /// The process has stopped in good order, and is started again.
    func exit() {
        kill()
        if random.one(in: 4) { losePower() }
        start(after: random.delay(around: 200_000))
    }

    /// Whether a process is there, also one that stops.
    var hasProcess: Bool { process != nil || stopping != nil || repair != nil }

    /// Ends a pause of the process.
    func resume() { (process ?? stopping)?.resume() }

    /// The member was removed from the cluster: it stops for good.
    func retire() {
        guard retired == nil, memberID != 0 else { return }
        retired = "removed"
        world.recorder.note(.memberRemoved, number)
        kill()
    }

    /// The end of the world: the process is let go, without a note.
    func discard() {
        (process ?? stopping)?.end()
        (process, stopping, repair, beforeStart) = (nil, nil, nil, nil)
    }

    /// The power goes: what was not synchronised is lost in part.
    func losePower() {
        world.recorder.note(.powerLost, number)
        endProcess()
        cutPower()
    }

    private func cutPower() {
        let faults = disk.faults
        disk.crash(random: &random)
        // A disk that is full stays full.
        var kept = MemoryDisk.Faults()
        kept.spaceLimit = faults.spaceLimit
        disk.faults = kept
    }

    private func endProcess() {
        repair = nil
        withdraw()
        guard let process = stopping else { return }
        endedInDefragmentation = endedInDefragmentation || process.backendWork.work.defragmentation != nil
        process.end()
        stopping = nil
    }

    /// The process met an error of its disk that it cannot go on after.
    func fail(_ what: String, _ error: any Error) {
        if !powerIsLost, let damage = DatabaseDamage(error) { return beginRepair(damage) }
        world.recorder.note(.diskFailed, number, 0, 0, 0, "\(what): \(error)")
        if powerIsLost {
            losePower()
        } else {
            if !mayFail { world.recorder.violate("m\(number) stopped: \(what): \(error)") }
            kill()
        }
        start(after: random.within(200_000...2_000_000))
    }

    /// Whether the power went in the middle of a call to the disk.
    var powerIsLost: Bool { disk.hasLostPower }

    /// How long `count` synchronisations take from now on, in microseconds.
    func synchronizationTime(count: Int64 = 1) -> Int64 {
        let usual =
            diskSpeed.lasting.map { random.within($0 * 3 / 4...$0) } ?? random.delay(around: diskSpeed.synchronization)
        return max(count * usual, diskSpeed.stalledUntil - world.simulator.now)
    }
}
