import EtcdConsensus
import EtcdMemberCore

/// The operator forces a new cluster, leaves `--force-new-cluster` in the machine's settings for good, and lets the cluster grow. The
/// next start must keep the new member.
struct ForgottenForceFlag {
    /// A number that no machine has. The new member is a learner that never starts, so the forced one keeps its quorum.
    private static let newcomer = 98
    /// How long the operator lets a start and an election take, in microseconds.
    private static let pause: Int64 = 1_500_000

    let machine: SimulatedMachine
    private var world: World { machine.world }

    /// To be called while the member is stopped.
    func begin() {
        (machine.configuration.forcesNewCluster, machine.keepsForceFlag) = (true, true)
        growWhenLeading()
    }

    private func growWhenLeading() {
        world.simulator.after(Self.pause) {
            guard !world.isHealed else { return }
            guard let process = machine.process, process.isReady, process.consensus.isLeader else {
                return growWhenLeading()
            }
            let change = MemberChange.add(
                peerURLs: [World.url(Self.newcomer)], isLearner: true, unixSeconds: world.simulator.now / 1_000_000)
            let isAwaited = world.waitingCaller()
            process.ask({ .changeMembers(change, while: isAwaited, $0) }) { result in
                guard case .success(let members) = result, let added = members.value.first(where: \.isLearner) else {
                    return
                }
                world.simulator.after(0) { restart(process, expecting: added.id) }
            }
        }
    }

    /// Nothing happens to the files between the kill and the start, so only the flag could remove the learner.
    private func restart(_ process: MemberProcess, expecting learner: UInt64) {
        guard machine.process === process, machine.beforeStart == nil, !machine.powerIsLost else { return }
        machine.kill()
        machine.start()
        guard let next = machine.process else { return }
        world.recorder.note(.operated, machine.number, 0, 0, 0, "restartWithForceFlag")
        world.recorder.check(
            !next.opened.directory.notes.contains { $0.hasPrefix("forcing a new cluster") },
            "m\(machine.number) removes the member \(learner) because of a forgotten --force-new-cluster")
    }
}
