import EtcdAPI
import EtcdApplier
import EtcdAuth
import EtcdMVCC
import EtcdMemberCore

/// Reads of keys, as the server's service for them answers: at once, or in chunks from a view that it holds meanwhile.
extension MemberProcess {
    /// One in so many reads is answered as a large one is.
    private static let largeOneIn = 4
    /// In milliseconds; more than the request timeout.
    private static let callersDeadline: Int64 = 9_000

    /// Answers a range, without asking others when it is serializable.
    func range(_ request: RangeRequest, as login: Login = .root, reply: @escaping (Reply) -> Void) {
        do throws(EtcdError) { try RequestCheck.check(request) } catch { return reply(.failure(error)) }
        read(isSerializable: request.serializable, reply) { [self] view throws(EtcdError) in
            try permit(request, caller(login))
            let diskReads = DiskReads(request, on: view)
            guard world.lasting == nil, random.one(in: Self.largeOneIn) || diskReads == .many else {
                return reply(.success(try RangeQuery.run(request, on: view, header: header)))
            }
            var request = request
            // Without an order, a range is cut to its limit and then sorted.
            if makes(.prunesBeforeSorting), request.sortOrder == .ascend { request.sortOrder = .none }
            // As if the first pairs of a far longer range had been cached.
            let judged = random.one(in: 2) ? diskReads : .zero
            var header = header
            header.revision = view.currentRevision
            let response = SimulatedResponse(
                try ReadAnswer(request, on: view, header: header), judged, by: self, reply: reply)
            if random.one(in: 3) { response.beginStream(header) } else { response.begin() }
        }
    }

    /// Answers a transaction that only reads.
    func readOnly(_ request: TxnRequest, reply: @escaping (Reply) -> Void) {
        do throws(EtcdError) { try Requests.check(request) } catch { return reply(.failure(error)) }
        read(isSerializable: TxnQuery.isSerializable(request), reply) { [self] view throws(EtcdError) in
            guard random.one(in: 2) else {
                var counts = OperationCounts()
                return reply(.success(try TxnQuery.run(request, on: view, header: header, counts: &counts)))
            }
            var request = request
            if makes(.comparesPartOfRange), request.compare.first?.rangeEnd.isEmpty == false {
                request.compare[0].rangeEnd = Array(BulkClient.key(30).utf8)
            }
            let answer = ReadAnswer(request, on: view, header: header)
            SimulatedResponse(answer, DiskReads(request, on: view), by: self, reply: reply).begin()
        }
    }

    /// Answers a write whose pairs the applier has not read.
    func respond(with answer: ReadAnswer, _ reply: @escaping (Reply) -> Void) {
        world.recorder.note(.wroteWithChunks, machine.number)
        for range in answer.ranges where makes(.respondsWithLaterChanges) { range.keepsView = false }
        SimulatedResponse(answer, .few, by: self, reply: reply).begin()
    }

    private func read(
        isSerializable: Bool, _ reply: @escaping (Reply) -> Void,
        answer: @escaping (StoreView) throws(EtcdError) -> Void
    ) {
        func answerNow() {
            do throws(EtcdError) { try answer(core.applier.store.publisher.latest()) } catch { reply(.failure(error)) }
        }
        if isSerializable || makes(.readsLocally) || makes(.readsWithoutQuorum) && consensus.isLeader {
            return answerNow()
        }
        let known = UInt64(world.observer.committed.count)
        // Some have a new token. On a bad day no caller gives up.
        let retry = world.lasting == nil && random.one(in: 4) ? random.pick(ReadRetry.allCases) : .catchUp
        confirmRead(retrying: retry, until: world.lasting == nil ? now + Self.callersDeadline : .max) {
            [self] error in
            if let error { return reply(.failure(error)) }
            world.recorder.check(
                core.appliedIndex >= known,
                "m\(machine.number) answers a read after entry \(core.appliedIndex), though \(known) was committed before it"
            )
            answerNow()
        }
    }

    /// Reads again after each failure that `retry` covers.
    func confirmRead(retrying retry: ReadRetry, until deadline: Int64, _ body: @escaping (EtcdError?) -> Void) {
        confirmRead { [self] error in
            guard let error, retry.covers(error), now < deadline else { return body(error) }
            world.recorder.note(.readAgain, machine.number, 0, 0, 0, "\(error)")
            confirmRead(retrying: retry, until: deadline, body)
        }
    }

    private func permit(_ request: RangeRequest, _ caller: Caller?) throws(EtcdError) {
        do throws(EtcdError) {
            if let caller { try Authorisation(permissions, caller: caller) { _ in [] }.check(request) }
        } catch {
            world.answers.judged(request, of: caller, isAllowed: false, by: self)
            throw error
        }
        world.answers.judged(request, of: caller, isAllowed: true, by: self)
    }
}
