/// The part of a run in which lasting conditions are in force: their disturbances, and the crowds that call meanwhile.
final class BadDay {
    /// How many requests a crowd makes, and how many a flood.
    private static let requests = (crowd: 1_200, flood: 400)

    private unowned let world: World
    private let conditions: LastingConditions
    let progress: ProgressObserver
    private var random: SimulationRandom
    private var crowds: [SimulatedClient] = []
    /// The most that all crowds together can have waiting.
    private var backlog = ProgressBounds.Backlog()
    /// For how long the crowds call, in microseconds.
    private(set) var duration: Int64 = 0
    private var endsAt = Int64.max
    private var stallsAt = Int64.max
    private var isOver = false
    /// The process whose `db` is stalled.
    private var occupied: MemberProcess?

    init(world: World, _ conditions: LastingConditions, leader: MemberProcess) {
        self.world = world
        self.conditions = conditions
        progress = ProgressObserver(world: world, conditions, leader: leader)
        random = world.simulator.makeRandom()
    }

    func begin() {
        world.progress = progress
        world.recorder.note(.fault, 0, 0, 0, 0, "\(conditions)")
        for machine in world.members { machine.diskSpeed.lasting = conditions.synchronization }
        if conditions.sparesLeader { progress.leader.machine.diskSpeed.lasting = 1_000 }
        if conditions.sparesQuorum {
            let followers = world.members.filter { $0 !== progress.leader.machine }.shuffled(using: &random)
            for machine in followers.prefix(conditions.members / 2) { machine.diskSpeed.lasting = 1_000 }
        }
        splitFollowers(true)
        var later = (0..<random.below(3)).map { _ in [drawCrowd()] }
        if conditions.hasFlood { later.append(drawFlood()) }
        let leaseHolders = world.members + (random.one(in: 3) ? drawLeaseHolders() : [])
        backlog += leaseHolders.count * Crowd.smallEntry
        // etcd carries many leases only on many streams.
        if conditions.stallsLeader || !progress.leader.machine.takesLeaseBatches {
            if leaseHolders.count > 2 * progress.keepAliveStreams, !conditions.stallsLeader {
                progress.bounds.renewalsInTurn = 3
            }
            progress.keepAliveStreams = leaseHolders.count / Int(progress.bounds.renewalsInTurn) + 1
        }
        let ttl = progress.bounds.safeTTL(backlog)
        duration = max(8_000_000, 2 * ttl * 1_000_000)
        endsAt = world.simulator.now + duration
        let holders = LeaseCrowd(number: nextNumber, world: world, progress, on: leaseHolders, ttl: ttl)
        // A cancelled renewal gets one attempt, as in etcd.
        holders.hasImpatientHolders =
            conditions.disturbances.isEmpty && !conditions.stallsLeader && progress.leader.machine.takesLeaseBatches
        crowds.append(holders)
        holders.begin()
        // Whatever the crowds do, each member has a writer and a reader all the time.
        let steady = Crowd.Loop.closed(callers: conditions.members, pause: 2 * conditions.heartbeat)
        add(.smallWrite, steady, on: world.members, requests: .max).begin()
        add(.read, steady, on: world.members, requests: .max).begin()
        for group in later {
            world.simulator.after(random.within(0...duration / 2)) { for crowd in group { crowd.begin() } }
        }
        if conditions.stallsLeader { stallsAt = world.simulator.now + random.within(0...duration / 2) }
        disturb(after: 0)
    }

    /// A leader notices a stalled disk only while somebody writes, so the crowds stay until it is replaced.
    var hasLastedEnough: Bool { world.simulator.now >= endsAt && !progress.isReplacing }

    /// The crowds go home, and the conditions stay.
    func stopCrowds() {
        stallsAt = .max
        for crowd in crowds { crowd.stop() }
    }

    /// Whether all requests are answered and all leases gone.
    var isAtRest: Bool { progress.isAtRest && crowds.allSatisfy(\.isAtRest) }

    func end() {
        isOver = true
        cutStalledLeader(false)
        splitFollowers(false)
        world.progress = nil
        world.network.lasting?.heal()
        for machine in world.members { machine.diskSpeed.lasting = nil }
        occupied?.backendWork.isBusy = false
        occupied?.appliedWhenFull = nil
        occupied?.core.stages = conditions.thresholds.member.stages ?? DrawnThresholds.usualStages
        // Any order wakes the thread.
        if let process = occupied.take() { process.order(.prepareSegment(process.opened.log)) }
    }

    // MARK: Crowds

    private var nextNumber: Int { 10 + crowds.count }

    private func add(
        _ demand: ProgressObserver.Demand, _ loop: Crowd.Loop, on machines: [SimulatedMachine], requests: Int
    ) -> Crowd {
        let crowd = Crowd(number: nextNumber, world: world, progress, demand, loop, on: machines, requests: requests)
        crowds.append(crowd)
        return crowd
    }

    /// All members, the followers, or any one.
    private func drawMachines() -> [SimulatedMachine] {
        random.pick([
            world.members, world.members.filter { $0 !== progress.leader.machine }, [random.pick(world.members)],
        ])
    }

    private func drawCrowd() -> Crowd {
        let demand = random.pick([ProgressObserver.Demand.smallWrite, .smallWrite, .read])
        var loop = Crowd.Loop.closed(callers: random.pick([10, 100, 600]), pause: 600)
        if random.one(in: 2) {
            // No more than a thin link can carry.
            let least = conditions.bandwidth.map { Int64(4 * Crowd.smallEntry * 1_000_000 / $0) } ?? 0
            loop = .open(interval: max(least, conditions.synchronization / random.pick([1, 5, 20, 200])))
        }
        if demand == .smallWrite { backlog += Self.requests.crowd * Crowd.smallEntry }
        return add(demand, loop, on: drawMachines(), requests: Self.requests.crowd)
    }

    /// The flood, and a writer of small values on each member beside it.
    private func drawFlood() -> [Crowd] {
        let callers = random.pick([16, 150])
        backlog += callers * LastingConditions.largeValue
        let beside = Crowd.Loop.closed(callers: conditions.members, pause: 600)
        return [
            add(.largeWrite, .closed(callers: callers, pause: 600), on: drawMachines(), requests: Self.requests.flood),
            add(.smallWrite, beside, on: world.members, requests: 30 * conditions.members),
        ]
    }

    private func drawLeaseHolders() -> [SimulatedMachine] {
        let machines = drawMachines()
        return (0..<random.pick([100, 400, 1_200])).map { machines[$0 % machines.count] }
    }

    // MARK: Disturbances

    /// Between two of them, any small request has the time to finish.
    private func disturb(after delay: Int64) {
        let bounds = progress.bounds
        let calm = max(bounds.write(backlog) + bounds.renewal(backlog), conditions.electionTimeout)
        world.simulator.after(delay + random.within(calm...2 * calm)) { [self] in
            guard !isOver else { return }
            if world.simulator.now >= stallsAt {
                stallLeader()
                return disturb(after: bounds.replacement(backlog))
            }
            guard !conditions.disturbances.isEmpty else { return disturb(after: 0) }
            let length = random.within(conditions.longestDisturbance / 2...conditions.longestDisturbance)
            strike(random.pick(conditions.disturbances), for: length)
            disturb(after: length)
        }
    }

    private func stallLeader() {
        stallsAt = .max
        world.recorder.note(.leaderStalled, progress.leader.machine.number)
        if conditions.sparesLog {
            occupyBackend(of: progress.leader)
        } else {
            progress.leader.machine.diskSpeed.isStopped = true
        }
        progress.leaderStalls()
        cutStalledLeader(true)
    }

    private func cutStalledLeader(_ isCut: Bool) {
        guard conditions.cutsLeader, let stalled = progress.stall?.machine.number else { return }
        for other in world.members.map(\.number).filter({ $0 != stalled }).prefix(conditions.members / 2) {
            world.network[stalled, other].isBlocked = isCut
            world.network[other, stalled].isBlocked = isCut
        }
    }

    private func splitFollowers(_ isSplit: Bool) {
        guard conditions.splitsFollowers else { return }
        let followers = world.members.map(\.number).filter { $0 != progress.leader.machine.number }
        for one in followers.prefix(followers.count / 2) {
            for other in followers.suffix(followers.count / 2) {
                world.network[one, other].isBlocked = isSplit
                world.network[other, one].isBlocked = isSplit
            }
        }
    }

    /// Takes the backend's thread between two orders, until the day is over. Its changes have used up their memory by then.
    private func occupyBackend(of process: MemberProcess) {
        guard !process.backendWork.isBusy else { return process.later(10) { [self] in occupyBackend(of: process) } }
        process.backendWork.isBusy = true
        process.core.stages.uncommitted = 1
        occupied = process
    }

    private func strike(_ disturbance: LastingConditions.Disturbance, for length: Int64) {
        world.recorder.note(.disturbed, 0, UInt64(length), 0, 0, "\(disturbance)")
        if disturbance != .slowRead { progress.holdUp(for: length) }
        // The followers learn by its next heartbeat that a silent leader is back.
        if disturbance == .hiccup, conditions.splitsFollowers {
            progress.holdUp(for: length + conditions.synchronization + conditions.roundTrip / 2)
        }
        for machine in world.members {
            // They do not all come back in the same instant.
            let own = length - random.within(0...20_000)
            switch disturbance {
            case .hiccup where conditions.splitsFollowers && machine !== progress.leader.machine: break
            case .hiccup: machine.diskSpeed.stalledUntil = world.simulator.now + own
            case .pause: machine.process?.pause(for: own)
            case .slowRead: if random.one(in: 2) { machine.process?.store.readsEndAt = world.simulator.now + length }
            }
        }
    }
}
