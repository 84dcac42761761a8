import EtcdAPI

/// A client that lists the keys of the ``BulkClient`` with every option of a range, also inside transactions that only read.
final class ListClient: SimulatedClient {
    private struct Pair: Equatable {
        var key: String
        var value: String
        var createRevision: Int64
        var modRevision: Int64
        var version: Int64
        var lease: Int64
    }

    override func begin() {
        afterPause(around: 200_000) { [self] in
            if random.one(in: 3) { transact() } else { list() }
            if random.one(in: 10) { move() }
            begin()
        }
    }

    private func draw() -> RangeRequest {
        let (key, end) = random.pick([("a", "e"), ("b10", "b40"), ("b20", ""), ("c", "b")])
        var request = RangeRequest(key: Array(key.utf8), rangeEnd: Array(end.utf8))
        let newest = world.newestRevision
        func now(oneIn chance: Int) -> Int64 { random.one(in: chance) ? max(1, newest - random.within(0...40)) : 0 }
        request.revision = now(oneIn: 3)
        (request.minModRevision, request.maxModRevision) = (now(oneIn: 8), now(oneIn: 8))
        (request.minCreateRevision, request.maxCreateRevision) = (now(oneIn: 8), now(oneIn: 8))
        request.limit = random.one(in: 2) ? random.within(1...40) : 0
        if random.one(in: 2) {
            request.sortOrder = random.pick([.none, .ascend, .descend])
            request.sortTarget = random.pick([.key, .version, .createRevision, .modRevision, .value])
        }
        request.keysOnly = random.one(in: 3)
        request.countOnly = random.one(in: 10)
        return request
    }

    private func list() {
        let request = draw()
        ask([request]) { process, reply in
            process.range(request, reply: reply)
        } check: { [self] bytes in
            let response = try Etcdserverpb_RangeResponse(serializedBytes: bytes)
            check(response, to: request, at: response.header.revision)
            return response.header.revision
        }
    }

    private func transact() {
        let (outer, inner, otherwise) = (draw(), draw(), draw())
        let isAbsent = Compare(key: Array("b20".utf8), target: .version, operand: .version(0))
        let bound = max(1, world.newestRevision - random.within(0...20))
        let areOld = Compare(
            key: Array("b".utf8), target: .modRevision, result: .less, operand: .modRevision(bound),
            rangeEnd: Array("c".utf8))
        let comparison = random.one(in: 2) ? isAbsent : areOld
        let request = TxnRequest(
            compare: [comparison], success: [.range(otherwise)],
            failure: [.range(outer), .txn(TxnRequest(success: [.range(inner)]))])
        ask([outer, inner, otherwise]) { process, reply in
            process.readOnly(request, reply: reply)
        } check: { [self] bytes in
            let response = try Etcdserverpb_TxnResponse(serializedBytes: bytes)
            let revision = response.header.revision
            let compared = pairs(in: RangeRequest(key: comparison.key, rangeEnd: comparison.rangeEnd), at: revision)
            let holds = comparison.rangeEnd.isEmpty ? compared.isEmpty : compared.allSatisfy { $0.modRevision < bound }
            let found = response.responses.flatMap { one -> [Etcdserverpb_RangeResponse] in
                guard case .responseTxn(let nested) = one.response else { return [one.responseRange] }
                return nested.responses.map(\.responseRange)
            }
            let asked = holds ? [otherwise] : [outer, inner]
            world.recorder.check(
                response.succeeded == holds && found.count == asked.count,
                "c\(number)'s transaction at revision \(revision) took the wrong branch")
            for (range, request) in zip(found, asked) { check(range, to: request, at: revision) }
            return revision
        }
    }

    /// `check` returns the revision of the response.
    private func ask(
        _ ranges: [RangeRequest], _ request: @escaping (MemberProcess, @escaping (MemberProcess.Reply) -> Void) -> Void,
        check: @escaping ([UInt8]) throws -> Int64
    ) {
        let floor = world.newestRevision
        call(request) { [self] outcome in
            switch outcome {
            case .success(let bytes):
                guard let revision = try? check(bytes) else { return world.recorder.violate("a list does not decode") }
                world.recorder.note(.listed, -number, UInt64(bitPattern: revision))
                world.recorder.check(
                    revision >= floor, "c\(number) listed at revision \(revision), but \(floor) was known before")
            case .failure(.compacted):
                let compacted = world.observer.model.compactedRevision
                world.recorder.check(
                    ranges.contains { $0.revision > 0 && $0.revision < compacted },
                    "c\(number) is told of a compaction, though the history begins at \(compacted)")
            case .failure(let error):
                world.recorder.check(
                    error == .refusedConnection || error.code == .unavailable || error == .tooManyRequests,
                    "c\(number) cannot list: \(error)")
                move()
            case .unknown: move()
            }
        }
    }

    private func check(_ response: Etcdserverpb_RangeResponse, to request: RangeRequest, at current: Int64) {
        let all = pairs(in: request, at: request.revision > 0 ? request.revision : current)
        let sorted = request.countOnly ? [] : Self.select(all, by: request)
        let expected = request.limit > 0 ? Array(sorted.prefix(Int(request.limit))) : sorted
        let known = Dictionary(uniqueKeysWithValues: sorted.map { ($0.key, $0) })
        let found = response.kvs.compactMap { pair -> Pair? in
            guard let model = known[String(decoding: pair.key, as: UTF8.self)],
                String(decoding: pair.value, as: UTF8.self) == (request.keysOnly ? "" : model.value),
                (pair.createRevision, pair.modRevision) == (model.createRevision, model.modRevision),
                (pair.version, pair.lease) == (model.version, model.lease)
            else { return nil }
            return model
        }
        // etcd promises no order among pairs that sort alike.
        let isInOrder = zip(found, expected).allSatisfy {
            !Self.precedes($0, $1, by: request.sortTarget) && !Self.precedes($1, $0, by: request.sortTarget)
        }
        world.recorder.check(
            isInOrder && Set(found.map(\.key)).count == expected.count && response.kvs.count == expected.count
                && response.count == all.count && response.more == (sorted.count > expected.count),
            "c\(number) listed \(request) at revision \(current) and got \(response), not \(expected)")
    }

    private func pairs(in request: RangeRequest, at revision: Int64) -> [Pair] {
        let model = world.observer.model
        let (first, end) = (KeyValueModel.text(request.key), KeyValueModel.text(request.rangeEnd))
        return model.versions.keys.filter { end.isEmpty ? $0 == first : $0 >= first && $0 < end }.sorted()
            .compactMap { key in
                guard let version = model.version(of: key, at: revision), let value = version.value else { return nil }
                return Pair(
                    key: key, value: value, createRevision: version.createRevision, modRevision: version.revision,
                    version: version.count, lease: version.lease)
            }
    }

    private static func select(_ pairs: [Pair], by request: RangeRequest) -> [Pair] {
        func isWithin(_ number: Int64, _ least: Int64, _ most: Int64) -> Bool {
            number >= least && (most == 0 || number <= most)
        }
        let bounds = [
            request.minModRevision, request.maxModRevision, request.minCreateRevision, request.maxCreateRevision,
        ]
        // Without an order or a filter etcd cuts before it sorts, and keeps one pair to see that there are more.
        let cutsFirst = request.limit > 0 && request.sortOrder == .none && bounds.allSatisfy { $0 == 0 }
        let sorted = pairs.prefix(cutsFirst ? Int(request.limit) + 1 : pairs.count)
            .filter {
                isWithin($0.modRevision, bounds[0], bounds[1]) && isWithin($0.createRevision, bounds[2], bounds[3])
            }
            .sorted { precedes($0, $1, by: request.sortTarget) }
        return request.sortOrder == .descend ? sorted.reversed() : sorted
    }

    private static func precedes(_ first: Pair, _ second: Pair, by target: SortTarget) -> Bool {
        switch target {
        case .version: first.version < second.version
        case .createRevision: first.createRevision < second.createRevision
        case .modRevision: first.modRevision < second.modRevision
        case .value: first.value < second.value
        case .key, .unrecognized: first.key < second.key
        }
    }
}
