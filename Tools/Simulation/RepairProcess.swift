import EtcdDataDirectory
import EtcdMemberCore
import EtcdRaftMessages
import EtcdRepair
import EtcdWriteAheadLog

/// A member that is being repaired: its ``StoreRepair``, the one that the server runs, and the requests that it makes.
final class RepairProcess {
    private(set) var repair: StoreRepair
    /// In microseconds of the simulator.
    let startedAt: Int64
    private let machine: SimulatedMachine
    private var world: World { machine.world }
    private var random: SimulationRandom

    init(_ machine: SimulatedMachine, damage: DatabaseDamage, random: SimulationRandom) throws {
        self.machine = machine
        self.random = random
        startedAt = machine.world.simulator.now
        var options = WriteAheadLog.Options()
        options.segmentSize = 4_096
        let directory = try DamagedDirectory(
            machine.configuration, damage: damage, namesKeys: false, disk: machine.disk, logOptions: options)
        repair = StoreRepair(directory, number: self.random.next())
    }

    private func later(_ delay: Int64, _ body: @escaping () -> Void) {
        world.simulator.after(delay) { [self] in
            guard machine.repair === self else { return }
            // A repair passes over errors of reading, but does not outlive its machine.
            if machine.powerIsLost { machine.fail("repair", StartError("the power is gone")) } else { body() }
        }
    }

    func noteCaller(_ member: UInt64) {
        guard let caller = world.machines.first(where: { $0.memberID == member }) else { return }
        repair.noteCaller(at: [World.url(caller.number)])
    }

    func ask() {
        let step = repair.next()
        var isOver = false
        let end = { [self] (offer: StoreOffer?) in
            guard !isOver else { return }
            isOver = true
            switch repair.take(offer) {
            case .removed: machine.retire()
            case .released:
                machine.kill()
                machine.start(after: 0)
            case .undecided
            where world.settings.hasOperator ? world.settings.mistake == .givesWayToAnyMajority : world.isHealed:
                // With the model, the cluster's store is always the right one.
                world.injuries.needsDecision(machine)
                machine.withoutFaults {
                    try? DecisionFile(in: repair.directory.paths.member, on: machine.disk).write(.giveWay)
                }
                ask()
            default: ask()
            }
        }
        later(step.pause * 1_000) { [self] in
            later(StoreRepair.timeout * 1_000) { end(nil) }
            guard let target = world.machine(at: step.urls) else { return end(nil) }
            world.travel(from: machine, to: target, &random) { [self] in
                let answer = { [self] (offer: StoreOffer?) in
                    world.travel(from: target, to: machine, &random) { [self] in later(0) { end(offer) } }
                }
                guard let process = target.process else { return answer(nil) }
                process.ask({ .offerStore(step.request, $0) }, answer)
            }
        }
    }

    /// `message` has arrived, and its database is on the disk.
    func take(_ message: Message) {
        guard repair.accepts(message), let snapshot = message.snapshot else { return }
        later(machine.synchronizationTime()) { [self] in
            world.observer.repairs(machine, from: snapshot.metadata)
            if machine.decision != .giveWay || world.settings.mistake == .givesWayToAnyMajority {
                let path = repair.directory.snapshots.databasePath(index: snapshot.metadata.index)
                world.ledger?.replaces(on: machine, byDatabaseAt: path)
            }
            // The few calls of an installation are seldom hit by chance.
            if !world.isHealed, random.one(in: 3) { machine.disk.faults.powerLoss = 1 + random.below(25) }
            do {
                try world.injuries.install(on: machine) { try repair.install(message) }
                machine.kill()
                machine.start(after: 0)
            } catch {
                machine.fail("repair", error)
            }
        }
    }
}
