import EtcdAPI
import EtcdAuth
import EtcdConsensus
import EtcdMemberCore

/// A client that asks any member how much time the others' leases have left, and for their keys.
///
/// The answer is the leader's. So what was true of a lease both before the question and after the answer, the answer must say.
final class LeaseInspector: SimulatedClient {
    /// The leases that the cluster has had; none of them is granted twice.
    private var seen: Set<Int64> = []

    override func begin() {
        afterPause(around: 150_000) { [self] in
            seen.formUnion(world.observer.model.leases.keys)
            if !seen.isEmpty { inspect(random.pick(seen.sorted())) }
            if random.one(in: 5) { move() }
            begin()
        }
    }

    private func inspect(_ lease: Int64) {
        let before = world.observer.model.leases[lease]
        call { [self] process, reply in
            process.ask({ .timeToLive(lease: lease, keys: true, caller: nil, $0) }) { [self] result in
                if case .success(let answer) = result { check(answer.value, of: lease, before: before) }
                reply(result.map { _ in [] })
            }
        } completion: { _ in
        }
    }

    private func check(_ report: LeaseReport?, of lease: Int64, before: Set<String>?) {
        world.recorder.note(.leaseInspected, -number, UInt64(lease))
        guard before == world.observer.model.leases[lease] else { return }
        var keys: Set<String>? = report == nil ? nil : []
        try? report?.forEachKey { keys?.insert(KeyValueModel.text($0)) }
        // Keys that came and went meanwhile may be among them.
        let isRight = keys == before || before.map { keys?.isSuperset(of: $0) ?? false } ?? false
        world.recorder.check(
            isRight,
            "c\(number) is told that lease \(lease) has \(keys?.sorted() ?? ["ended"]), not \(before?.sorted() ?? ["ended"])"
        )
    }
}
