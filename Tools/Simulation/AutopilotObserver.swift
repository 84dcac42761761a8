import EtcdAPI
import EtcdAutopilot
import EtcdConsensus
import EtcdMemberCore
import EtcdRaftMessages

/// What is known of a process for the sake of the checks of the autopilot and of failovers.
struct AutopilotMemory {
    /// Whether it defragments by the autopilot's order.
    var isDefragmenting = false
    var defragmentedAt: Int64?
    /// The terms in which it gave its clients' requests to Raft, by their ids.
    var handed: [UInt64: (term: UInt64, leader: UInt64)] = [:]
    /// The terms of which it has applied an entry, with its ticks since then, and the members whose connections may have lasted until then.
    var ticks: [(term: UInt64, count: Int64, firstCommit: Int64, connected: Set<UInt64>)] = []
}

/// When a member last told the leader of each term that it was healthy, that it had room, and that no defragmentation was due, in
/// microseconds of the simulator.
struct ConditionTimes {
    var healthyAt: [UInt64: Int64] = [:]
    var roomAt: [UInt64: Int64] = [:]
    var notDueAt: [UInt64: Int64] = [:]
}

extension MemberProcess {
    /// The response that the leader gets.
    func told(_ truth: MemberCondition) -> MemberCondition {
        let time = world.simulator.now
        if truth.isHealthy { machine.conditions.healthyAt[truth.term] = time }
        if truth.hasRoom { machine.conditions.roomAt[truth.term] = time }
        if truth.defragmentation != .due { machine.conditions.notDueAt[truth.term] = time }
        var condition = truth
        if makes(.hidesDefragmentation), truth.defragmentation == .running { condition.defragmentation = .needless }
        if makes(.defragmentsLeaderFirst), truth.defragmentation != .running { condition.defragmentation = .needless }
        if makes(.promotesEveryLearner) { condition.wantsPromotion = true }
        if makes(.disarmsWithoutRoom) { condition.hasRoom = true }
        if makes(.overstatesAges), let ages = truth.record?.ages {
            for index in ages.indices { condition.record?.ages[index].milliseconds += 60_000 }
        }
        return condition
    }

    /// Judges what the autopilot has done in a turn.
    func followAutopilot(_ orders: MemberLoop.Orders) {
        if core.hasAppliedInTerm, autopilot.ticks.last?.term != core.term {
            let connected = Set(world.machines.filter { $0.process != nil && $0 !== machine }.map(\.memberID))
            autopilot.ticks.append((core.term, 0, now - consensus.followedSince, connected))
        }
        if orders.hasTicked { for index in autopilot.ticks.indices { autopilot.ticks[index].count += 1 } }
        for note in orders.notes {
            switch note {
            case .finishedDefragmentation, .failedDefragmentation, .defragmentationOvertaken:
                if autopilot.isDefragmenting { autopilot.defragmentedAt = now }
                autopilot.isDefragmenting = false
            case .autopilot(let note): judge(note)
            default: break
            }
        }
    }

    private func judge(_ note: AutopilotNote) {
        let (recorder, name) = (world.recorder, "the autopilot of m\(machine.number)")
        switch note {
        case .compacted(let revision, _):
            recorder.note(.autopilotCompacted, machine.number, UInt64(revision))
            // The member's clock counts whole milliseconds.
            let limit = world.simulator.now - (world.autopilotRetention - 1) * 1_000
            recorder.check(
                world.observer.time(ofRevision: revision).map { $0 <= limit } ?? false,
                "\(name) compacts at \(revision), within the retention")
            // It has not run for long enough to know that age by itself.
            if startedAt > limit { recorder.note(.autopilotRecalled, machine.number, UInt64(revision)) }
        case .ordersDefragmentation(let id):
            recorder.check(othersRecently(\.healthyAt), "\(name) orders a defragmentation while a member is unhealthy")
            recorder.check(
                id != machine.memberID || othersRecently(\.notDueAt), "\(name) defragments the leader before a follower"
            )
        case .defragments:
            recorder.note(.autopilotDefragments, machine.number)
            // A removed member is nobody's concern any more.
            let others = world.machines.filter { core.applier.cluster.members[$0.memberID] != nil }
            let removed = world.newestCluster?.removed ?? []
            for other in others where other.process?.autopilot.isDefragmenting == true {
                recorder.check(
                    removed.contains(other.memberID) || removed.contains(machine.memberID),
                    "m\(machine.number) and m\(other.number) defragment at once")
            }
            let rested = autopilot.defragmentedAt.map { now - $0 } ?? .max
            recorder.check(rested >= loop.pace.autopilot.pause, "\(name) defragments again after \(rested) ms")
            autopilot.isDefragmenting = true
            loop.pace.defragmentationPiece = (bytes: 1 + random.below(20_000), records: 1 + random.below(40))
        case .disarms:
            recorder.note(.autopilotDisarms, machine.number)
            recorder.check(othersRecently(\.roomAt), "\(name) disarms NOSPACE while a member has no room")
        case .promoted(let id):
            recorder.note(.autopilotPromoted, machine.number, id)
            let learner = world.machines.first { $0.memberID == id }
            recorder.check(learner?.configuration.autopilot.wantsPromotion == true, "\(name) promotes \(id) unasked")
        case .holdsWrites: recorder.note(.autopilotThrottled, machine.number)
        case .defragmented, .disarmed, .blocked: break
        }
    }

    /// Whether each other member has said something to this leader so recently that it may still count.
    private func othersRecently(_ said: KeyPath<ConditionTimes, [UInt64: Int64]>) -> Bool {
        let since = world.simulator.now - (loop.pace.autopilot.poll + loop.pace.autopilot.timeout + 1) * 1_000
        return core.applier.cluster.members.keys.allSatisfy { id in
            let other = world.machines.first { $0.memberID == id }
            return other === machine || other?.conditions[keyPath: said][core.term].map { $0 >= since } ?? false
        }
    }

    // MARK: Failovers

    /// Notes the requests that leave for a leader, or for this leader's log.
    func noteHanded(_ orders: ConsensusLoop.Orders) {
        // A leader that hands over is not lost: it passes its requests on.
        if consensus.isTransferTerm {
            autopilot.handed = autopilot.handed.mapValues { _ in (consensus.term, consensus.leader) }
        }
        for index in orders.messages.indices where orders.messages[index].type == .propose {
            noteHanded(orders.messages[index].entries)
        }
        if consensus.isLeader { for index in orders.appends.indices { noteHanded(orders.appends[index].entries) } }
    }

    private func noteHanded(_ entries: [Entry]) {
        for entry in entries where entry.type == .normal {
            entry.data.withUnsafeBytes { bytes in
                // A compaction may be waited for without a limit.
                guard let request = try? RaftRequestView(bytes), request.kind != .compaction else { return }
                // One that a former leader passes back is still with that leader, for all that its proposer knows.
                if autopilot.handed[request.id] == nil || !consensus.isLeader {
                    autopilot.handed[request.id] = (consensus.term, consensus.leader)
                }
            }
        }
    }

    /// A request that was with an earlier leader is answered within a second after a later one has committed, and twice
    /// the time that this took, unless that leader still ran then.
    func judgeWait(of id: UInt64, _ reply: Reply) {
        guard let (term, leader) = autopilot.handed.removeValue(forKey: id),
            let (_, ticks, firstCommit, connected) = autopilot.ticks.first(where: { $0.term > term }),
            leader != 0, !connected.contains(leader)
        else { return }
        if reply == .failure(.timeoutDueToLeaderFailure) { world.recorder.note(.failedOver, machine.number, id) }
        world.recorder.check(
            ticks <= max(1, (1_000 + 2 * firstCommit) / Int64(machine.configuration.heartbeatMilliseconds)),
            "m\(machine.number) has let request \(id) wait for \(ticks) ticks after a failover")
    }
}
