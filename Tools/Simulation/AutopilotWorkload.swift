import EtcdAutopilot
import EtcdMemberCore

extension World {
    /// The flags of all members in a run with the autopilot.
    func autopilotFlags(_ random: inout SimulationRandom) -> [String] {
        guard workloads.contains(.autopilot) else { return [] }
        let needsRetention = settings.mistake == .ignoresRetention || settings.mistake == .overstatesAges
        autopilotRetention = needsRetention ? 1_500 : random.pick([0, 0, 300, 1_500])
        var flags = ["--autopilot"]
        if settings.mistake != .ignoresRetention { flags += ["--autopilot-retention", "\(autopilotRetention)ms"] }
        return flags
    }

    /// The flags in which members differ. With the workload `filling`, the quota is that of its flags.
    func ownAutopilotFlags(_ random: inout SimulationRandom) -> [String] {
        guard workloads.contains(.autopilot) else { return [] }
        var flags = random.one(in: 2) ? ["--autopilot-promote"] : []
        if !workloads.contains(.filling) { flags += ["--quota-backend-bytes", "\(random.pick([300_000, 400_000]))"] }
        return flags
    }

    /// Whether the operator leaves the promotion of a learner to the autopilot for now.
    func leavesToAutopilot(_ id: UInt64) -> Bool {
        guard workloads.contains(.autopilot), let machine = machines.first(where: { $0.memberID == id }) else {
            return false
        }
        return machine.configuration.autopilot.wantsPromotion || simulator.now < settings.duration + 4_000_000
    }
}

extension AutopilotPace {
    /// So short that a run sees every chore several times.
    init(_ random: inout SimulationRandom) {
        self.init()
        look = random.pick([10, 50])
        poll = random.pick([100, 300])
        timeout = random.pick([100, 500])
        horizon = random.pick([100, 1_000])
        longestHold = random.pick([300, 2_000])
        pause = random.pick([200, 600])
        retry = random.pick([700, 1_500])
        idle = random.pick([300, 2_000])
        rest = random.pick([1_500, 4_000])
        worthwhileBytes = random.pick([10_000, 100 << 20])
    }
}

/// A client that overwrites large values, now and then fills the database with live keys, and deletes these again. It never compacts,
/// defragments or disarms: a run ends only if the autopilot does.
final class HoardingClient: SimulatedClient {
    private var count = 0
    /// While it is set, each put has a new key.
    private var hoardsUntil: Int64?
    private var isClean = true
    private lazy var nextLearner = random.pick([2_000_000, world.settings.duration + 500_000])

    override var isAtRest: Bool { isClean }

    override func begin() {
        afterPause(around: 40_000) { [self] in
            count += 1
            // Amid the faults few additions succeed, so some come after them.
            if world.simulator.now > nextLearner {
                nextLearner = .max
                world.membership.add(asLearner: true)
            }
            if let end = hoardsUntil, world.simulator.now >= end {
                hoardsUntil = nil
                delete {}
            } else if hoardsUntil == nil && random.one(in: 60) {
                hoardsUntil = world.simulator.now + random.within(1_000_000...4_000_000)
            }
            let value = "\(number)-\(count)" + Self.filler(random.below(12_000))
            let request = Requests.put("w\(hoardsUntil == nil ? random.below(3) : count)", value)
            call { process, reply in
                process.propose(.put, request, reply: reply)
            } completion: { [self] outcome in
                if case .failure(.noSpace) = outcome { world.recorder.note(.refusedForSpace, -number) }
            }
            if random.one(in: 20) { move() }
            begin()
        }
    }

    override func stop() {
        super.stop()
        isClean = false
        cleanUp()
    }

    /// A put that was held back may be applied at any time until its timeout.
    private func cleanUp() {
        world.simulator.after(2_500_000) { [self] in
            let model = world.observer.model
            isClean = !model.contents(at: model.revision).keys.contains { $0.hasPrefix("w") }
            if isClean { cleanUp() } else { delete { [self] in cleanUp() } }
        }
    }

    private func delete(then: @escaping () -> Void) {
        call { process, reply in
            process.propose(.deleteRange, Requests.delete("w", end: "x"), reply: reply)
        } completion: { [self] outcome in
            if case .success = outcome { return then() }
            move()
            world.simulator.after(100_000) { [self] in delete(then: then) }
        }
    }
}
