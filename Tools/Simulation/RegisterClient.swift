import EtcdAPI
import Linearizability

/// A client that reads and writes a few keys: unique values, so that each read tells which write it saw.
///
/// Every answer is held against the model at the answer's revision; and a linearizable one, or a write, must not be older
/// than what anyone had been told before it was asked. Since revisions give the order, that is all of linearizability.
final class RegisterClient: SimulatedClient {
    private var lastValue = 0
    /// What this client saw last of each key, for comparisons.
    private var seen: [String: String] = [:]

    override func begin() {
        afterPause(around: 60_000) { [self] in
            act()
            begin()
        }
    }

    private func act() {
        world.recorder.note(.invoked, -number)
        let key = "r\(random.below(world.settings.keys))"
        switch random.below(100) {
        case 0..<35:
            let value = newValue(key)
            write(.put, Requests.put(key, value), .access(.put(key: key, value: value)))
        case 35..<55: read(RangeRequest(key: Array(key.utf8)))
        case 55..<62: read(RangeRequest(key: Array("r".utf8), rangeEnd: Array("s".utf8)))
        case 62..<70:
            var request = RangeRequest(key: Array(key.utf8))
            request.serializable = true
            read(request)
        case 70..<86: compareAndSet(key)
        case 86..<92: setPair()
        case 92..<97: write(.deleteRange, Requests.delete(key), .access(.delete(key: key)))
        // A range of one key, so that the count of deletions says what happened to it.
        default: write(.deleteRange, Requests.delete("r3", end: "r4"), .access(.delete(key: "r3")))
        }
        if random.one(in: 30) { move() }
    }

    private func newValue(_ key: String) -> String {
        lastValue += 1
        return "\(key)-\(number)-\(lastValue)"
    }

    private func compareAndSet(_ key: String) {
        let new = newValue(key)
        let bytes = Array(key.utf8)
        let comparison: Compare
        if let value = seen[key] {
            comparison = Compare(key: bytes, target: .value, operand: .value(Array(value.utf8)))
        } else {
            comparison = Compare(key: bytes, target: .modRevision, operand: .modRevision(0))
        }
        let put = PutRequest(key: bytes, value: Array(new.utf8))
        let request = TxnRequest(
            compare: [comparison], success: [.put(put)], failure: [.range(RangeRequest(key: bytes))])
        write(.txn, Requests.txn(request), .compareAndSet(key: key, expected: seen[key], new: new))
    }

    /// Two keys that change together.
    private func setPair() {
        let value = newValue("t")
        let keys = ["r0", "r1"]
        let request = TxnRequest(
            success: keys.map { .put(PutRequest(key: Array($0.utf8), value: Array(value.utf8))) })
        let both = Transaction(then: keys.map { .put(key: $0, value: value) })
        write(.txn, Requests.txn(request), .transaction(both))
    }

    // MARK: Calls

    private func write(_ kind: RaftRequestView.Kind, _ request: [UInt8], _ action: HistoryAction) {
        let floor = world.newestRevision
        let place = record(action)
        call { [unowned world] process, reply in
            let id = process.propose(kind, request, reply: reply)
            world.history.proposed(place, as: id)
        } completion: { [self] outcome in
            guard case .success(let bytes) = outcome else {
                if case .failure(.refusedConnection) = outcome { world.history.failed(place) }
                return moveSometimes()
            }
            guard let answer = Answer(bytes) else { return world.recorder.violate("a response does not decode") }
            world.history.completed(place, revision: answer.revision, number: answer.number, at: world.simulator.now)
            world.recorder.check(
                answer.revision >= floor,
                "c\(number) wrote at revision \(answer.revision), but \(floor) was known before it began")
            world.note(revision: answer.revision)
        }
    }

    private func read(_ request: RangeRequest) {
        let floor = world.newestRevision
        let invoked = world.simulator.now
        call { process, reply in
            process.range(request, reply: reply)
        } completion: { [self] outcome in
            guard case .success(let bytes) = outcome else { return moveSometimes() }
            guard let response = try? Etcdserverpb_RangeResponse(serializedBytes: bytes) else {
                return world.recorder.violate("a response does not decode")
            }
            let found = check(request, response, floor: floor)
            guard request.rangeEnd.isEmpty else { return }
            let key = KeyValueModel.text(request.key)
            seen[key] = found[key]
            record(request, response, invoked: invoked)
        }
    }

    // MARK: The history for the linearizability checker

    /// Notes that something is asked, as something of which nobody knows yet whether it was done.
    private func record(_ action: HistoryAction) -> Int {
        world.history.append(
            HistoryOperation(
                client: "c\(number)", invoked: world.simulator.now, returned: nil, action: action, outcome: .unknown))
    }

    private func record(_ request: RangeRequest, _ response: Etcdserverpb_RangeResponse, invoked: Int64) {
        let key = KeyValueModel.text(request.key)
        let pair = response.kvs.first
        let value = pair.map { String(decoding: $0.value, as: UTF8.self) }
        let result = AccessResult.value(value, modRevision: pair?.modRevision)
        world.history.append(
            HistoryOperation(
                client: "c\(number)", invoked: invoked, returned: world.simulator.now,
                action: request.serializable ? .serializableGet(key: key) : .access(.get(key: key)),
                outcome: .completed(Completion(results: [result], revision: response.header.revision))))
    }

    private func moveSometimes() {
        if random.one(in: 2) { move() }
    }
}
