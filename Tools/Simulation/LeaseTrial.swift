import EtcdLease

/// A long lease that nobody renews, in the quiet after the trouble. The leadership moves when most of its time is over, and
/// that must not give it much time anew.
final class LeaseTrial: SimulatedClient {
    private static let seconds: Int64 = 12
    /// When the leadership moves.
    private static let move: Int64 = 8_000_000
    /// What a change of leader may add: an election timeout, the time since the last checkpoint and until it was looked for,
    /// a part of a second that is rounded up, and the change itself.
    private static let gain: Int64 = 4_500_000
    /// Until its end is noticed and applied.
    private static let delay: Int64 = 1_500_000

    private var lease: Int64 { Int64(number) * 1_000_000 }

    override func begin() {
        let sent = world.simulator.now
        let leaders = world.recorder.count(.becameLeader)
        let lease = lease
        call { process, reply in
            process.propose(.leaseGrant, Requests.grant(lease, ttl: Self.seconds), reply: reply)
        } completion: { [self] outcome in
            guard case .success = outcome else { return }
            world.leases.kept(lease, until: sent + Self.seconds * 1_000_000)
            world.simulator.after(Self.move) { [self] in moveLeader() }
            watch(granted: world.simulator.now, leaders)
        }
    }

    private func moveLeader() {
        guard let leader = world.leader, world.members.count > 1 else { return }
        let target = random.pick(world.members.filter { $0.memberID != leader.machine.memberID })
        leader.ask({ .moveLeader(to: target.memberID, $0) }) { _ in }
    }

    private func watch(granted: Int64, _ leaders: Int) {
        let changes = Int64(world.recorder.count(.becameLeader) - leaders)
        let latest = granted + Self.seconds * 1_000_000 + changes * Self.gain + Self.delay
        guard world.observer.model.leases[lease] != nil else { return world.recorder.note(.leaseGone, -number, 1) }
        world.recorder.check(
            world.simulator.now <= latest,
            "lease \(lease) of \(Self.seconds) s is still there after \(changes) changes of leader")
        world.simulator.after(100_000) { [self] in watch(granted: granted, leaders) }
    }
}
