import EtcdAPI
import EtcdApplier
import EtcdAuth
import EtcdMVCC

/// Reads of keys, as the server's service for them answers: at once, or in chunks from a view that it holds meanwhile.
extension MemberProcess {
    /// One in so many reads is answered as a large one is.
    private static let largeOneIn = 4

    /// Answers a range, without asking others when it is serializable.
    func range(_ request: RangeRequest, as login: Login = .root, reply: @escaping (Reply) -> Void) {
        do throws(EtcdError) { try RequestCheck.check(request) } catch { return reply(.failure(error)) }
        read(isSerializable: request.serializable, reply) { [self] view throws(EtcdError) in
            try permit(request, caller(login))
            guard world.lasting == nil, random.one(in: Self.largeOneIn) || DiskReads(request, on: view) == .many else {
                return reply(.success(try RangeQuery.run(request, on: view, header: header)))
            }
            prepare(try ReadAnswer(request, on: view, header: header), reply)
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
            prepare(ReadAnswer(request, on: view, header: header), reply)
        }
    }

    /// Answers a write whose pairs the applier has not read.
    func respond(with answer: ReadAnswer, _ reply: @escaping (Reply) -> Void) {
        world.recorder.note(.wroteWithChunks, machine.number)
        for range in answer.ranges where makes(.respondsWithLaterChanges) { range.keepsView = false }
        afterStep { [self] in prepare(answer, reply) }
    }

    private func read(
        isSerializable: Bool, _ reply: @escaping (Reply) -> Void,
        answer: @escaping (StoreView) throws(EtcdError) -> Void
    ) {
        func answerNow() {
            do throws(EtcdError) { try answer(core.applier.store.publisher.latest()) } catch { reply(.failure(error)) }
        }
        if isSerializable || makes(.readsLocally) || makes(.readsWithoutQuorum) && core.isLeader { return answerNow() }
        let known = UInt64(world.observer.committed.count)
        confirmRead { [self] error in
            if let error { return reply(.failure(error)) }
            world.recorder.check(
                core.appliedIndex >= known,
                "m\(machine.number) answers a read after entry \(core.appliedIndex), though \(known) was committed before it"
            )
            answerNow()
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

    // MARK: Large reads

    /// Some steps lie so far apart that commits, compactions and defragmentations fall between them.
    private func afterStep(_ body: @escaping () -> Void) {
        later(random.delay(around: random.one(in: 30) ? 150_000 : 100)) { [self] in
            // A member that stops has ended its calls, and closes the file that the view reads.
            if stopStage == .running || stopStage == .handingOver { body() }
        }
    }

    private func prepare(_ answer: ReadAnswer, _ reply: @escaping (Reply) -> Void) {
        do throws(EtcdError) {
            if try answer.prepare(pairs: 1 + random.below(30)) { return write(answer, after: [], reply) }
            if answer.measuringWaitsForDisk { _ = answer.move(to: core.applier.store.publisher.latest()) }
            afterStep { [self] in prepare(answer, reply) }
        } catch {
            // A transaction's revisions are checked after its comparisons. Its client judges the refusal.
            if error == .compacted || error == .futureRevision { return reply(.failure(error)) }
            fail(error, reply)
        }
    }

    private func fail(_ error: EtcdError, _ reply: (Reply) -> Void) {
        world.recorder.check(core.isDamaged, "m\(machine.number) cannot finish a response: \(error)")
        reply(.failure(error))
    }

    private func write(_ answer: ReadAnswer, after written: [UInt8], _ reply: @escaping (Reply) -> Void) {
        do throws(EtcdError) {
            if random.one(in: 3), !answer.move(to: core.applier.store.publisher.latest()) {
                for _ in 0...random.below(8) { try answer.copy(1 + random.below(600)) }
                if makes(.losesCopiedPairs) { _ = try answer.nextChunk(1) }
            }
            let written = written + (try answer.nextChunk(1 + random.below(600)))
            guard answer.unwritten == 0 else { return afterStep { [self] in write(answer, after: written, reply) } }
            world.recorder.note(.readInChunks, machine.number, UInt64(written.count))
            reply(.success(written))
        } catch {
            fail(error, reply)
        }
    }
}
