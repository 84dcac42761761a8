import EtcdConsensus
import EtcdMemberCore

/// Asks one member for more voters at once than the quorum can bear, and starts none. The strict check must refuse the last.
final class HastyOperator {
    private unowned let world: World
    private var random: SimulationRandom
    private var unanswered = 0

    init(world: World) {
        self.world = world
        random = world.simulator.makeRandom()
    }

    var isDone: Bool { unanswered == 0 }

    func begin() {
        guard let process = random.pick(world.members).process else { return }
        unanswered = world.members.count + 1
        for number in 0..<unanswered {
            let change = MemberChange.add(peerURLs: [World.url(100 + number)], isLearner: false, unixSeconds: 0)
            let isAwaited = world.waitingCaller()
            process.ask({ .changeMembers(change, while: isAwaited, $0) }) { [self] result in
                unanswered -= 1
                guard case .success(let members) = result else { return }
                let voters = members.value.filter { !$0.isLearner }
                world.recorder.note(.addedInHaste, process.machine.number, UInt64(voters.count))
                world.recorder.check(
                    2 * voters.count(where: \.isStarted) > voters.count,
                    "m\(process.machine.number) has added so many voters at once that the quorum is lost")
            }
        }
    }
}
