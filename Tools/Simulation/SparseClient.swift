import EtcdAPI

/// The only client that writes in a sparse store: a few keys, which it deletes again before it compacts. So the store is often
/// empty, compactions follow each other closely, and now and then nothing at all is written for a while.
final class SparseClient: SimulatedClient {
    private var count = 0

    override func begin() {
        afterPause(around: random.one(in: 25) ? 1_000_000 : 10_000) { [self] in
            count += 1
            world.recorder.note(.invoked, -number)
            switch random.below(4) {
            case 0, 1: ask(.put, Requests.put("r\(random.below(3))", "\(count)"))
            case 2: ask(.deleteRange, Requests.delete("r", end: "s"))
            default: ask(.compaction, Requests.compaction(world.newestRevision, physical: false))
            }
            begin()
        }
    }

    private func ask(_ kind: RaftRequestView.Kind, _ request: [UInt8]) {
        call { process, reply in
            process.propose(kind, request, reply: reply)
        } completion: { [self] outcome in
            guard case .success(let bytes) = outcome, let answer = Answer(bytes) else { return move() }
            world.note(revision: answer.revision)
        }
    }
}
