import EtcdAPI
import EtcdMemberCore
import EtcdStoreV2

/// A client of the version-2 API: writes a few keys, some with a time to live, reads them and watches them.
final class StoreV2Client: SimulatedClient {
    /// The errors by which a member says that it cannot tell now. Nothing else may keep a request from the log: above all not
    /// that another member is away.
    private static let excuses = [
        EtcdError.timeout, .timeoutDueToLeaderFailure, .timeoutDueToConnectionLost, .tooManyRequests, .stopped,
    ].map { StoreV2Error($0) }

    private var model = StoreV2Model()
    private var count: UInt64 = 0
    private var expirations = 0
    /// The process on which this client watches.
    private weak var watched: MemberProcess?

    /// Every key with a time to live must go.
    override var isAtRest: Bool {
        follow()
        return model.nodes.values.allSatisfy { $0.expiration == 0 }
    }

    override func begin() {
        afterPause(around: 100_000) { [self] in
            follow()
            act(on: "\(StoreV2Model.directory)/\(random.below(4))")
            if watched?.isAlive != true { watch() }
            if random.one(in: 10) { move() }
            begin()
        }
    }

    private func follow() {
        model.follow(world.observer.committed)
        if model.expirations > expirations { world.recorder.note(.storeV2Expired, -number) }
        expirations = model.expirations
    }

    private func act(on key: String) {
        count += 1
        var request = StoreV2Request(.put, path: Array(key.utf8))
        request.value = Array("\(number)-\(count)".utf8)
        let present = Array((model.nodes[key]?.value ?? "none").utf8)
        switch random.below(10) {
        case 0, 1: return read(request)
        case 2: request.method = .quorumGet
        case 3: request.method = .delete
        case 4: (request.method, request.previousValue) = (.delete, present)
        case 5: request.previousExists = random.one(in: 2)
        case 6: request.previousValue = present
        default: break
        }
        // No two keys expire at the same time, so that their order is known.
        let nanoseconds = Int64(count % 1_000) * 100 + Int64(number)
        let timeToLive = random.one(in: 2) ? random.within(1...2) * 1_000_000_000 + nanoseconds : nil
        propose(request, timeToLive: request.method == .put ? timeToLive : nil)
    }

    private func propose(_ unnumbered: StoreV2Request, timeToLive: Int64?) {
        call { [self] process, reply in
            var request = unnumbered
            request.id = process.nextRequestID()
            request.expiration = timeToLive.map { process.timeOfDay + $0 } ?? 0
            process.ask({ .proposeStoreV2(request, $0) }) { [self, id = request.id] outcome in
                check(outcome.result, of: id)
                reply(.success([]))
            }
        } completion: { _ in
        }
    }

    private func check(_ result: Result<StoreV2Event, StoreV2Error>, of id: UInt64) {
        if case .failure(let error) = result, Self.excuses.contains(error) { return }
        follow()
        world.recorder.note(.storeV2Answered, -number, id)
        world.recorder.check(
            StoreV2Model.Expected(result) == model.expected[id],
            "c\(number) gets another answer to a version-2 request than the model's: \(result), not \(model.expected[id] as Any)"
        )
    }

    /// A read sees what its member has applied.
    private func read(_ request: StoreV2Request) {
        inTurn { [self] process, index in
            let value = model.states[index].nodes[KeyValueModel.text(request.path)]?.value
            let expected: StoreV2Model.Expected =
                value == nil ? .failure(.keyNotFound) : .success(value: value, previous: nil)
            return .readStoreV2(
                request,
                MemberProcess.reply { [self] outcome in
                    world.recorder.check(
                        StoreV2Model.Expected(outcome.result) == expected,
                        "m\(process.machine.number) reads another version-2 key after entry \(index) than the model's")
                })
        }
    }

    /// A watcher hears of every change in order. As in etcd, it misses those that a leader's snapshot brings.
    private func watch() {
        watched = machine.process
        var request = StoreV2Request(.quorumGet, path: Array(StoreV2Model.directory.utf8))
        (request.recursive, request.stream) = (true, true)
        inTurn { [self, request] process, index in
            var next = model.states[index].changes
            var applier = process.core.applier
            return .watchStoreV2(
                request,
                MemberProcess.reply { [self, unowned process] update in
                    guard case .changed(let change) = update else { return }
                    follow()
                    let node = change.event.node
                    let heard = StoreV2Model.Change(
                        key: KeyValueModel.text(node.key), value: node.value.map(KeyValueModel.text))
                    if applier !== process.core.applier {
                        // Only a value tells where in the history the watcher goes on.
                        guard heard.value != nil else { return }
                        applier = process.core.applier
                        next = model.changes[next...].firstIndex(of: heard) ?? next
                    }
                    world.recorder.note(.storeV2Changed, -number, UInt64(next))
                    world.recorder.check(
                        model.changes.dropFirst(next).first == heard,
                        "c\(number) hears of a version-2 change out of turn: \(heard)")
                    next = min(next + 1, model.changes.count)
                })
        }
    }

    /// Hands the member the request that `make` builds, knowing what the member has applied at that moment.
    private func inTurn(_ make: @escaping (MemberProcess, _ appliedIndex: Int) -> MemberRequest) {
        machine.process?.send(
            .perform { [self] process in
                follow()
                process.loop.take(request: make(process, Int(process.core.appliedIndex)))
            })
    }
}
