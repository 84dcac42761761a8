import EtcdAPI

/// Holders of leases. Each renews its own after a third of the TTL, as etcd's client does, and must not lose it. In the end each
/// abandons its lease, some at once, and then it must go in time.
final class LeaseCrowd: SimulatedClient {
    private let progress: ProgressObserver
    /// One for each lease.
    private var machines: [SimulatedMachine]
    /// In seconds.
    private let ttl: Int64
    /// Whether some cancel their stream once they have sent a renewal.
    var hasImpatientHolders = false
    private var gone = 0
    private var renewedAt: [Int64: Int64] = [:]
    /// For how long the cluster had been held up when each lease was last asked for. A leader that is held up counts no time against it.
    private var heldUp: [Int64: Int64] = [:]

    init(number: Int, world: World, _ progress: ProgressObserver, on machines: [SimulatedMachine], ttl: Int64) {
        (self.progress, self.machines, self.ttl) = (progress, machines, ttl)
        super.init(number: number, world: world)
    }

    override var isAtRest: Bool { gone == machines.count }

    private var interval: Int64 { ttl * 1_000_000 / 3 }

    private func lease(of holder: Int) -> Int64 { Int64(number * 10_000 + holder) }

    private func machine(of holder: Int) -> SimulatedMachine {
        if !progress.serves(machines[holder]) { machines[holder] = random.pick(world.members.filter(progress.serves)) }
        return machines[holder]
    }

    override func begin() {
        // Services start one by one, or all at once.
        let spread = random.pick([0, interval, interval])
        for holder in machines.indices { world.simulator.after(random.within(0...spread)) { [self] in grant(holder) } }
    }

    private func grant(_ holder: Int) {
        let lease = lease(of: holder)
        let request = Requests.grant(lease, ttl: ttl)
        let sent = progress.mark
        heldUp[lease] = sent.heldUp
        progress.ask(.smallWrite, bytes: Crowd.smallEntry, on: machine(of: holder)) { process, reply in
            process.propose(.leaseGrant, request, connection: Int(lease), reply: reply)
        } completion: { [self] reply in
            guard case .success = reply else {
                // It may yet be granted.
                let latest = progress.bounds.write(progress.backlog(since: sent))
                return world.simulator.after(latest) { [self] in abandon(holder) }
            }
            world.recorder.note(.leaseGranted, -number, UInt64(lease), UInt64(ttl))
            world.leases.kept(lease, until: sent.time + ttl * 1_000_000)
            if random.one(in: 8) { return abandon(holder) }
            world.leases.hold(lease)
            renew(holder, at: sent.time + interval)
        }
    }

    private func renew(_ holder: Int, at time: Int64) {
        world.simulator.at(time) { [self] in
            if isStopped { abandon(holder) } else { renew(holder) }
        }
    }

    private func renew(_ holder: Int) {
        let (lease, sent, machine) = (lease(of: holder), world.simulator.now, machine(of: holder))
        heldUp[lease] = progress.mark.heldUp
        var isOver = false
        func next(at time: Int64) {
            if !isOver { renew(holder, at: isStopped ? 0 : time) }
            isOver = true
        }
        let deadline = endOfLeadersRead(for: lease)
        let cancels = hasImpatientHolders && holder % 8 == 1
        progress.ask(.renewal, on: machine) { process, reply in
            // One that must wait for the store, ahead of it on its stream.
            if deadline != nil { process.renew(-lease) { _ in } }
            process.renew(lease, cancels: cancels, reply: reply)
        } completion: { [self] reply in
            world.recorder.check(
                world.simulator.now < deadline ?? .max, "the renewal of \(lease) has waited for the leader's store")
            guard case .success(let bytes) = reply else { return next(at: sent + 100_000) }
            let ttl = (try? Etcdserverpb_LeaseKeepAliveResponse(serializedBytes: bytes))?.ttl ?? 0
            world.recorder.check(ttl > 0 || isOver, "lease \(lease) has expired, though it was renewed in time")
            guard ttl > 0 else { return }
            world.recorder.note(.leaseRenewed, -number, UInt64(lease))
            world.leases.kept(lease, until: sent + ttl * 1_000_000)
            renewedAt[lease] = world.simulator.now
            next(at: sent + interval)
        }
        // A holder does not wait for a member whose disk has stopped.
        world.simulator.at(sent + interval) { [self] in if !progress.serves(machine) { next(at: 0) } }
    }

    /// When the leader's store goes on, if a renewal has the time to finish before that and no reason to wait for it.
    private func endOfLeadersRead(for lease: Int64) -> Int64? {
        let (leader, bound) = (progress.leader, progress.bounds.renewal(progress.backlog(since: progress.mark)))
        guard leader.store.blocksUntil > world.simulator.now + bound + 2 * leader.keepAliveHold, progress.stall == nil,
            leader.machine.takesLeaseBatches, leader.core.applier.lessor.isKnown(lease)
        else { return nil }
        return leader.store.blocksUntil - 1
    }

    private func abandon(_ holder: Int) {
        world.leases.abandon(lease(of: holder))
        awaitEnd(of: lease(of: holder), at: world.simulator.now + ttl * 1_000_000)
    }

    private func awaitEnd(of lease: Int64, at time: Int64) {
        world.simulator.at(time) { [self] in checkEnd(of: lease, since: .init(time: time, heldUp: heldUp[lease] ?? 0)) }
    }

    private func checkEnd(of lease: Int64, since end: ProgressObserver.Mark) {
        guard world.observer.model.leases[lease] != nil else {
            gone += 1
            return world.recorder.note(.leaseGone, -number, UInt64(lease))
        }
        // A new leader gives each lease its whole time and an election timeout.
        let extended = progress.stall?.replaced.map {
            $0.time + Int64(machine.configuration.electionMilliseconds) * 1_000
        }
        let due = max(extended ?? 0, renewedAt[lease] ?? 0) + ttl * 1_000_000
        guard due <= end.time else { return awaitEnd(of: lease, at: due) }
        let bound = progress.bounds.revocation(
            among: machines.count, wasHeldUp: progress.mark.heldUp > end.heldUp, progress.backlog(since: end))
        progress.check(.revocation, took: progress.time(since: end), of: bound, "(\(lease))")
        world.simulator.after(bound / 10) { [self] in checkEnd(of: lease, since: end) }
    }
}
