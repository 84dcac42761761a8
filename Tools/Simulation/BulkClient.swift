import EtcdAPI

/// A client whose requests touch many keys at once, so that members apply them in many steps: large transactions, deletions
/// of whole ranges, and leases with many keys. Others write, read and watch meanwhile.
final class BulkClient: SimulatedClient {
    private static let keys = 60

    private var count: Int64 = 0
    /// The leases that this client has and has not revoked; some are left to run out.
    private var leases: [Int64] = []

    override func begin() {
        afterPause(around: 250_000) { [self] in
            act()
            begin()
        }
    }

    private func act() {
        world.recorder.note(.invoked, -number)
        count += 1
        switch random.below(100) {
        case 0..<30: write(.txn, Requests.txn(TxnRequest(success: puts(lease: 0))))
        case 30..<45: grant()
        case 45..<60: revoke()
        case 60..<75:
            let (key, end) = range()
            write(.deleteRange, Requests.delete(key, end: end))
        case 75..<85: write(.txn, Requests.txn(exchange()))
        case 85..<90: collide()
        default: read()
        }
        if random.one(in: 10) { move() }
    }

    private func key(_ number: Int) -> String { "b\(number < 10 ? "0" : "")\(number)" }

    private func range() -> (String, String) {
        let half = Self.keys / 2
        return random.one(in: 2) ? ("b", "c") : (key(random.below(half)), key(half + random.below(half)))
    }

    /// Puts of many keys, all with one value.
    private func puts(lease: Int64) -> [RequestOp] {
        let value = Array("\(number)-\(count)".utf8)
        let first = random.below(Self.keys)
        return (first..<first + 1 + random.below(Self.keys)).map { place in
            .put(PutRequest(key: Array(key(place % Self.keys).utf8), value: value, lease: lease))
        }
    }

    /// A comparison of many keys, and a branch that deletes, writes and reads.
    private func exchange() -> TxnRequest {
        let (first, end) = range()
        // Of keys that change meanwhile it holds for some and not for others, and members must agree.
        let comparison = Compare(
            key: Array(first.utf8), target: .modRevision, result: random.one(in: 2) ? .less : .greater,
            operand: .modRevision(world.newestRevision), rangeEnd: Array(end.utf8))
        var deletion = DeleteRangeRequest(key: Array(first.utf8), rangeEnd: Array(end.utf8))
        deletion.prevKV = random.one(in: 2)
        let puts = ["a", "d"].map { PutRequest(key: Array($0.utf8), value: Array("\(count)".utf8)) }
        let range = RangeRequest(key: Array("b".utf8), rangeEnd: Array("c".utf8))
        return TxnRequest(
            compare: [comparison], success: [.put(puts[0]), .deleteRange(deletion), .range(range), .put(puts[1])],
            failure: [.deleteRange(DeleteRangeRequest(key: Array("a".utf8), rangeEnd: Array("e".utf8)))])
    }

    /// A transaction that may write a key twice. It is refused if and only if it does.
    private func collide() {
        var (written, deleted) = ([String](), [Range<String>]())
        let operations = (0..<2 + random.below(4)).map { _ -> RequestOp in
            let first = random.below(8)
            guard random.one(in: 3) else {
                written.append(key(first))
                return .put(PutRequest(key: Array(key(first).utf8), value: Array("\(number)-\(count)".utf8)))
            }
            let end = key(first + 1 + random.below(3))
            deleted.append(key(first)..<end)
            return .deleteRange(DeleteRangeRequest(key: Array(key(first).utf8), rangeEnd: Array(end.utf8)))
        }
        let collides = Set(written).count < written.count || written.contains { key in deleted.contains { $0 ~= key } }
        let request = Requests.txn(TxnRequest(success: operations))
        call { [self] process, reply in
            var isRefused = false
            process.propose(.txn, request) { result in
                if case .failure(.duplicateKey) = result { isRefused = true }
                reply(result)
            }
            world.recorder.check(
                isRefused == collides, "c\(number) puts \(written) and deletes \(deleted): refused is \(isRefused)")
        } completion: { _ in
        }
    }

    private func grant() {
        let lease = Int64(number) * 1_000_000 + count
        let puts = puts(lease: lease)
        write(.leaseGrant, Requests.grant(lease, ttl: random.within(2...6))) { [self] in
            leases.append(lease)
            write(.txn, Requests.txn(TxnRequest(success: puts)))
        }
    }

    private func revoke() {
        guard !leases.isEmpty else { return }
        let lease = leases.remove(at: random.below(leases.count))
        if random.one(in: 4) { return }
        write(.leaseRevoke, Requests.revoke(lease))
    }

    private func write(_ kind: RaftRequestView.Kind, _ request: [UInt8], then: @escaping () -> Void = {}) {
        let floor = world.newestRevision
        call { process, reply in
            process.propose(kind, request, reply: reply)
        } completion: { [self] outcome in
            guard case .success(let bytes) = outcome else { return move() }
            guard let answer = Answer(bytes) else { return world.recorder.violate("a response does not decode") }
            world.recorder.check(
                answer.revision >= floor,
                "c\(number) wrote at revision \(answer.revision), but \(floor) was known before it began")
            world.note(revision: answer.revision)
            then()
        }
    }

    private func read() {
        var request = RangeRequest(key: Array("a".utf8), rangeEnd: Array("e".utf8))
        request.serializable = random.one(in: 2)
        let floor = world.newestRevision
        let asked = request
        call { process, reply in
            process.range(asked, reply: reply)
        } completion: { [self] outcome in
            guard case .success(let bytes) = outcome else { return move() }
            guard let response = try? Etcdserverpb_RangeResponse(serializedBytes: bytes) else {
                return world.recorder.violate("a response does not decode")
            }
            check(asked, response, floor: floor)
        }
    }
}
