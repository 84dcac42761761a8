import EtcdAPI
import EtcdConsensus
import EtcdMVCC
import EtcdMemberCore
import EtcdMembership
import EtcdRepair

/// The requests of a member's loop, and its errands: the server's peer port and its thread for hashes.
extension MemberProcess {
    /// The simulated world begins in 2023; version-2 keys take a time before 2000 for "never".
    static let epoch: Int64 = 1_700_000_000_000_000_000
    /// The usual time that a hash takes, in microseconds.
    private static let hashTime: Int64 = 3_000

    /// Nanoseconds since 1970. Machines disagree by up to a second.
    var timeOfDay: Int64 { Self.epoch + (world.simulator.now + machine.clockOffset) * 1_000 }

    /// Hands the loop the request that `make` builds around `reply`.
    func ask<Value>(
        _ make: (@escaping MemberRequest.Reply<Value>) -> MemberRequest, _ reply: @escaping (Value) -> Void
    ) {
        let request = make(self.reply(reply))
        send(.loop(.request(request)))
    }

    /// The same for Raft's loop.
    func ask<Value>(
        _ make: (@escaping ConsensusRequest.Reply<Value>) -> ConsensusRequest, _ reply: @escaping (Value) -> Void
    ) {
        let request = make(self.reply(reply))
        tellRaft(.request(request))
    }

    /// A reply may be any closure here, where all is one thread.
    static func reply<Value>(_ body: @escaping (Value) -> Void) -> MemberRequest.Reply<Value> {
        nonisolated(unsafe) let body = body
        return { body($0) }
    }

    /// A reply that is let go when this process ends, since the two usually hold each other.
    func reply<Value>(_ body: @escaping (Value) -> Void) -> MemberRequest.Reply<Value> {
        var held = Optional(body)
        let call = openCall { held = nil }
        return Self.reply { [weak self] value in
            self?.closeCall(call)
            held.take()?(value)
        }
    }

    /// Carries out what `orders` say about requests.
    func followRequests(_ orders: MemberLoop.Orders) {
        followAutopilot(orders)
        // Every second machine reads from its disk all the time, and the others have all cached.
        if orders.hasTicked, machine.number % 2 == 1 {
            store.misses.note(reads: Int(now), of: core.applier.backend, now: now)
            core.applier.store.publisher.latest().forgetWhatIsCached()
        }
        for case .integrity(.check(let note)) in orders.notes { judge(note) }
        for case .integrity(.compared(.agreed, let revision, let differing)) in orders.notes {
            world.recorder.note(.historyCompared, machine.number, UInt64(revision), UInt64(differing.count))
        }
        for case .integrity(.compared(.undecided, _, let differing)) in orders.notes where !differing.isEmpty {
            world.injuries.disputed(by: machine)
        }
        for case .startsAutoCompaction(let revision) in orders.notes { judgeAutoCompaction(at: revision) }
        for (view, revision) in orders.applied.compactedViews
        where world.workloads.contains(.hashChecks) || world.workloads.contains(.backup) {
            hashLater { [self] in
                if let hash = try? view.hashes.hash(at: revision) { hashes.kept.keep(hash) }
            }
        }
        for reply in orders.replies { reply() }
        for errand in orders.errands { start(errand) }
    }

    private func start(_ errand: Errand) {
        run(errand.work) { [self] outcome in send(.perform { $0.loop.finishErrand(errand.ticket, outcome) }) }
    }

    func start(_ errand: ConsensusErrand) {
        let done = { [self] (outcome: ConsensusErrand.Outcome) in tellRaft(.errandDone(ticket: errand.ticket, outcome))
        }
        switch errand.work {
        case .ask(let leader, let question, let timeout):
            // A probe may have shown it.
            if case .leases = question, home(of: leader)?.takesLeaseBatches == false, random.one(in: 2) {
                return later(0) { done(.leases(nil)) }
            }
            call(leader, timeout: timeout * 1_000, failure: .failed, done) { $0.serve(question, $1) }
        case .readLog(let read):
            later(random.delay(around: Self.hashTime)) { [self] in
                guard var found = try? read.run(in: opened.paths.wal, on: machine.disk) else { return done(.failed) }
                if makes(.misreadsWAL) { found.entries[0].data = [] }
                world.recorder.note(.readFromWAL, machine.number, read.indexes.lowerBound, UInt64(found.entries.count))
                done(.entries(found.entries, end: found.end))
            }
        }
    }

    /// No member applies wrongly where these flags are set, so no comparison may find a difference.
    private func judge(_ note: HashCheckNote) {
        switch note {
        case .finished(let peers) where peers > 0: world.recorder.note(.hashesCompared, machine.number, UInt64(peers))
        case .compactionIsEqual(let revision, _):
            world.recorder.note(.compactionsCompared, machine.number, UInt64(revision))
        case .differs(let own, let other), .compactionDiffers(let own, let other):
            world.recorder.violate("m\(machine.number) reports a healthy member as corrupt: \(own), \(other)")
        case .raisesAlarm(let member):
            world.recorder.violate("m\(machine.number) raises the CORRUPT alarm for the healthy member \(member)")
        default: break
        }
    }

    /// It keeps all that the flags promise.
    private func judgeAutoCompaction(at revision: Int64) {
        world.recorder.note(.autoCompacted, machine.number, UInt64(revision))
        let keepsEnough =
            switch machine.configuration.autoCompaction {
            case .off: false
            case .revision(let count): revision + count <= world.observer.model.revision
            case .periodic(let window):
                // The member's clock counts whole milliseconds.
                world.observer.time(ofRevision: revision).map { $0 + (window - 1) * 1_000 <= world.simulator.now }
                    ?? false
            }
        world.recorder.check(keepsEnough, "m\(machine.number) compacts at \(revision), within its retention")
    }

    private func run(_ work: Errand.Work, _ done: @escaping (Errand.Outcome) -> Void) {
        switch work {
        case .ask(let member, let question, let timeout): ask(member, question, timeout: timeout * 1_000, done)
        case .hashStore: hash(at: 0) { done($0.map { .ownHash($0) } ?? .failed) }
        case .listCompactionHashes: done(.compactionHashes(hashes.kept.newestFirst))
        case .digest(let span):
            let view = core.applier.store.publisher.latest()
            hashLater { done(HistoryDigest(of: span, in: view).map { .digest($0) } ?? .failed) }
        case .wholeDigest(let span, let view):
            hashLater { done(HistoryDigest(ofWhole: span, in: view).map { .digest($0) } ?? .failed) }
        }
    }

    // MARK: Hashes

    /// One after the other, as on one thread.
    private func hashLater(_ body: @escaping () -> Void) {
        hashes.busyUntil = max(hashes.busyUntil, world.simulator.now) + random.delay(around: Self.hashTime)
        later(hashes.busyUntil - world.simulator.now, body)
    }

    private func hash(at revision: Int64, _ done: @escaping (RevisionHash?) -> Void) {
        let view = core.applier.store.publisher.latest()
        hashLater { [self] in
            let kept = hashes.kept.hash(at: revision, currentRevision: view.currentRevision)
            done(kept ?? (try? view.hashes.hash(at: revision)))
        }
    }

    // MARK: The peer port

    private func home(of member: Member) -> SimulatedMachine? { world.machines.first { $0.memberID == member.id } }

    private func ask(
        _ member: Member, _ question: Errand.Question, timeout: Int64, _ done: @escaping (Errand.Outcome) -> Void
    ) {
        if let outcome = invented(question, to: member.id) { return done(outcome) }
        call(member, timeout: timeout, failure: .failed, done) { [world, machine] process, answer in
            process.serve(question) { [target = process.machine] outcome in
                switch (question, outcome) {
                case (.hash, .peerHash): world.injuries.gaveHash(target, to: machine)
                case (.history(let span), .history) where span.after == nil:
                    world.injuries.gaveHash(target, to: machine)
                default: break
                }
                answer(outcome)
            }
        }
    }

    /// The question or its answer may be lost, and the answer may come too late; the question is carried out all the same.
    private func call<Outcome>(
        _ member: Member, timeout: Int64, failure: Outcome, _ done: @escaping (Outcome) -> Void,
        serve: @escaping (MemberProcess, @escaping (Outcome) -> Void) -> Void
    ) {
        var isOver = false
        let end: (Outcome) -> Void = { outcome in if !exchange(&isOver, with: true) { done(outcome) } }
        later(timeout) { end(failure) }
        guard let target = home(of: member) else { return }
        let answer: (Outcome) -> Void = { [self] outcome in
            travel(from: target, to: machine) { [self] in later(0) { end(outcome) } }
        }
        travel(from: machine, to: target) {
            guard let process = target.process else { return answer(failure) }
            let call = process.openCall { answer(failure) }
            process.later(0) {
                serve(process) { outcome in
                    process.closeCall(call)
                    answer(outcome)
                }
            }
        }
    }

    private func travel(from: SimulatedMachine, to: SimulatedMachine, _ arrived: @escaping () -> Void) {
        world.travel(from: from, to: to, &random, arrived)
    }

    private func serve(leases questions: [LeaseQuestion], _ answer: @escaping (ConsensusErrand.Outcome) -> Void) {
        if makes(.renewsWithoutQuorum), questions.allSatisfy({ $0.kind == .renewal }) {
            let renewals = questions.compactMap { try? core.applier.lessor.renew(id: $0.lease, now: now) }
            if renewals.count == questions.count { return answer(.leases(renewals.map { .renewed(ttl: $0.ttl) })) }
        }
        ask({ .leasesForPeer(questions, $0) }) { answer(.leases($0)) }
    }

    private func serve(_ question: ConsensusErrand.Question, _ answer: @escaping (ConsensusErrand.Outcome) -> Void) {
        switch question {
        case .lease(let question): serve(leases: [question], answer)
        case .leases(let questions):
            if machine.takesLeaseBatches { serve(leases: questions, answer) } else { answer(.leases(nil)) }
        case .promotion(let id, _):
            ask({ .promoteForPeer(id, $0) }) { [self] result in
                if case .success = result { world.recorder.note(.promotionForwarded, machine.number, id) }
                answer(.promotion(result))
            }
        case .unfit(let notice):
            tellRaft(.request(.noteUnfit(notice)))
            answer(.failed)
        }
    }

    private func serve(_ question: Errand.Question, _ answer: @escaping (Errand.Outcome) -> Void) {
        switch question {
        case .condition(let query):
            ask({ .condition(query, $0) }) { [self] in answer(.condition(told($0))) }
        case .hash(let revision):
            hash(at: revision) { [self] hash in
                guard let hash else { return answer(.failed) }
                answer(
                    .peerHash(
                        MemberHash(
                            memberID: machine.memberID, hash: hash.hash, compactRevision: hash.compactRevision,
                            currentRevision: hash.currentRevision)))
            }
        case .history where !machine.tellsHistory && !world.isHealed: answer(.failed)
        case .history(let span): ask({ .reportHistory(span, $0) }) { answer($0.map { .history($0) } ?? .failed) }
        case .rules(let index): ask({ .precedents(from: index, $0) }) { answer(.rules(.ours($0))) }
        case .readsStoreV2: answer(.readsStoreV2(true))
        }
    }
}

/// What the server's thread for hashes has.
struct HashWork {
    var kept = CompactionHashes()
    /// In microseconds of the simulator.
    var busyUntil: Int64 = 0
}
