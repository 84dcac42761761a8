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
        switch random.below(130) {
        case 0..<30: write(.txn, Requests.txn(TxnRequest(success: puts(lease: 0))))
        case 30..<45: grant()
        case 45..<60: revoke()
        case 60..<75:
            let (key, end) = range()
            write(.deleteRange, Requests.delete(key, end: end))
        case 75..<85: write(.txn, Requests.txn(exchange()))
        case 85..<90: collide()
        case 90..<100: amend()
        case 100..<110: write(.txn, Requests.txn(nesting()))
        case 110..<120: interleave()
        default: read()
        }
        if random.one(in: 10) { move() }
    }

    /// In the order of their numbers. Some differ only after a long prefix, since keys are compared by words.
    static func key(_ number: Int) -> String {
        number < 40 ? "b\(number < 10 ? "0" : "")\(number)" : "b4/registry/\(number)/default"
    }

    private func key(_ number: Int) -> String { Self.key(number) }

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

    /// A transaction that lists between its writes. Each operation must find what those before it have left.
    private func interleave() {
        let (from, value) = (random.below(Self.keys - 10), "\(number)-\(count)")
        let (first, deleted, last) = (key(from), key(from + 1)..<key(from + 8), key(from + 9))
        let list = RequestOp.range(RangeRequest(key: Array("b".utf8), rangeEnd: Array("c".utf8)))
        var deletion = DeleteRangeRequest(key: Array(deleted.lowerBound.utf8), rangeEnd: Array(deleted.upperBound.utf8))
        var puts = [first, last].map { PutRequest(key: Array($0.utf8), value: Array(value.utf8)) }
        (deletion.prevKV, puts[1].prevKV) = (true, true)
        let request = TxnRequest(success: [
            list, .put(puts[0]), list, .deleteRange(deletion), list, .put(puts[1]), list,
        ])
        write(.txn, Requests.txn(request)) { [self] bytes in
            guard let response = try? Etcdserverpb_TxnResponse(serializedBytes: bytes) else {
                return world.recorder.violate("a response does not decode")
            }
            var state = world.observer.model.contents(at: response.header.revision - 1).filter { $0.key.hasPrefix("b") }
            var expected = [state, [:]]
            state[first] = value
            expected += [state, state.filter { deleted ~= $0.key }]
            state = state.filter { !deleted.contains($0.key) }
            expected += [state, state.filter { $0.key == last }]
            state[last] = value
            let found = response.responses.map { one -> [String: String] in
                let replaced = one.responsePut.hasPrevKv ? [one.responsePut.prevKv] : one.responseDeleteRange.prevKvs
                return (one.responseRange.kvs + replaced).reduce(into: [:]) {
                    $0[String(decoding: $1.key, as: UTF8.self)] = String(decoding: $1.value, as: UTF8.self)
                }
            }
            world.recorder.check(found == expected + [state], "c\(number)'s transaction lists another state: \(found)")
        }
    }

    /// A put that may keep the value or the lease of its key, which must exist then.
    private func amendment(of number: Int) -> PutRequest {
        var put = PutRequest(key: Array(key(number).utf8))
        (put.prevKV, put.ignoreValue, put.ignoreLease) = (random.one(in: 2), random.one(in: 3), random.one(in: 3))
        if !put.ignoreValue { put.value = Array("\(self.number)-\(count)".utf8) }
        return put
    }

    private func amend() {
        let put = amendment(of: random.below(Self.keys))
        write(.put, Requests.put(put)) { [self] bytes in
            guard let response = try? Etcdserverpb_PutResponse(serializedBytes: bytes) else {
                return world.recorder.violate("a response does not decode")
            }
            let key = KeyValueModel.text(put.key)
            let before = put.prevKV ? world.observer.model.value(of: key, at: response.header.revision - 1) : nil
            let told = response.hasPrevKv ? String(decoding: response.prevKv.value, as: UTF8.self) : nil
            world.recorder.check(told == before, "c\(number) is told of a wrong previous value of \(key)")
        }
    }

    /// Transactions inside a transaction. All compare with the store as it was before the outermost one, which changes what they
    /// compare; and all is refused if a branch that is taken lacks its key or its revision.
    private func nesting() -> TxnRequest {
        let first = random.below(Self.keys - 3)
        let name = Array(key(first).utf8)
        let isAbsent = Compare(key: name, target: .version, operand: .version(0))
        var past = RangeRequest(key: name)
        past.revision = max(1, world.newestRevision + random.within(-20...3))
        let deletion = DeleteRangeRequest(key: Array(key(first + 2).utf8))
        let inner = TxnRequest(
            compare: [isAbsent], success: [.put(amendment(of: first + 1))],
            failure: [.deleteRange(deletion), .range(past)])
        let middle = TxnRequest(
            compare: [isAbsent], success: [.txn(inner)], failure: [.put(amendment(of: first + 3)), .txn(inner)])
        return TxnRequest(success: [.put(PutRequest(key: name, value: Array("\(count)".utf8))), .txn(middle)])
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
        write(.leaseGrant, Requests.grant(lease, ttl: random.within(2...6))) { [self] _ in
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

    private func write(_ kind: RaftRequestView.Kind, _ request: [UInt8], then: @escaping ([UInt8]) -> Void = { _ in }) {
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
            then(bytes)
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
