import EtcdConsensus
import EtcdDataDirectory
import EtcdMVCC
import EtcdMembership
import EtcdRepair

/// Carries out what ``Integrity`` decides, and brings it the results.
extension MemberLoop {
    var integrityFacts: Integrity.Facts { core.integrityFacts(now: now, pause: pace.comparisonPause) }

    func carryOut(_ actions: [Integrity.Action]) {
        refusesClients = integrity.refusesClients
        for action in actions {
            switch action {
            case .work(let ticket, let work): start(work, as: ticket)
            case .note(let event):
                if case .otherRecords = event { doubtInheritedRecords() }
                note(.integrity(event))
            case .stop(let reason): core.distrustStore(.differs, reason)
            case .standing(let event):
                let wasConfirmed = core.history.record.isConfirmed
                core.history.note(event)
                // Later revisions are saved with the next snapshot.
                if case .confirmation = event, wasConfirmed { continue }
            case .adopt(let lineage): core.history.record.lineage.adopt(lineage)
            case .chooseOrigin: core.history.record.lineage.choose(origin: core.nextRequestID())
            case .readDecision: pending.backendWork.append(.readDecision)
            case .sendStore(let member, let repair): core.donateStore(to: member, repair: repair)
            case .confirmBase(let id, let isConfirmed):
                if let reply = baseReplies.removeValue(forKey: id) { answer(reply, isConfirmed) }
            case .confirmWrites(let isConfirmed): core.doubt.compared(isConfirmed, &unreported.outcomes)
            case .raiseAlarm(let member):
                let id = core.nextRequestID()
                core.propose(LogEntry.raising(.corrupt, for: member, id: id), id: id)
            }
            if action.changesHistory { pending.backendWork.append(.saveHistory(core.history.record)) }
            if action.changesCore { asksForTurn() }
        }
    }

    private func start(_ work: Integrity.Work, as ticket: Ticket) {
        let finish = { [unowned self] (result: Integrity.Result) in
            guard errands.isClosed else { return carryOut(integrity.take(ticket, result, integrityFacts)) }
            carryOut(integrity.end())
        }
        if case .pause(let milliseconds) = work { return pause(milliseconds) { finish(.done) } }
        if work == .catchUp {
            return whenCurrent(timeout: core.settings.requestTimeout) { finish($0 == nil ? .done : .failed) }
        }
        guard let errand = errand(for: work) else { return pause(0) { finish(.failed) } }
        order(errand) { finish(Integrity.Result($0)) }
    }

    /// Answers another member's comparison.
    func report(_ span: HistorySpan, _ reply: @escaping MemberRequest.Reply<HistoryReport?>) {
        var report = core.position(recordsAt: span.index)
        report.opponents = core.history.record.opponents
        report.raisesAlarms = integrity.raisesAlarms
        report.member = core.settings.memberID
        order(errand(forDigestOf: span)) { [unowned self] outcome in
            if case .digest(let digest) = outcome { report.digest = digest }
            answer(reply, core.isDamaged ? nil : report)
        }
    }

    func offerStore(for request: StoreRequest) -> StoreOffer {
        let urls = core.applier.cluster.members[core.leader]?.peerURLs ?? []
        let (offer, actions) = integrity.offerStore(for: request, leaderURLs: urls, integrityFacts)
        carryOut(actions)
        return offer
    }

    func follow(_ decision: Decision) {
        if decision == .giveUpEntries { return core.requests.append(.giveUpLostEntries) }
        guard integrity.isDisputed else { return }
        if decision == .keep { return carryOut(integrity.keepStore()) }
        // Nobody could give it a store, and it would end at every start.
        guard !core.isOnlyVoter else { return }
        core.distrustStore(
            .differs, "its store differs from that of another member, and an operator has decided against it")
    }

    /// Whether this member is comparing or sending its store for a repair.
    package var isDonating: Bool { integrity.isDonating(receivers: Set(core.transfers.underWay.keys)) }
}

extension Integrity.Action {
    fileprivate var changesHistory: Bool {
        switch self {
        case .standing, .adopt, .chooseOrigin: true
        default: false
        }
    }

    fileprivate var changesCore: Bool {
        switch self {
        case .stop, .sendStore, .raiseAlarm, .confirmWrites: true
        default: false
        }
    }
}

extension MemberLoop {
    /// Nil for what the loop does itself, and for a member that is gone.
    private func errand(for work: Integrity.Work) -> Errand.Work? {
        let members = core.applier.cluster.members
        return switch work {
        case .pause, .catchUp: nil
        case .digest(let span): errand(forDigestOf: span)
        case .hashStore: .hashStore
        case .listCompactionHashes: .listCompactionHashes
        case .history(let id, let span, let timeout): members[id].map { .ask($0, .history(span), timeout: timeout) }
        case .hash(let id, let revision, let timeout):
            members[id].map { .ask($0, .hash(revision: revision), timeout: timeout) }
        }
    }

    private func errand(forDigestOf span: HistorySpan) -> Errand.Work {
        guard span.after == nil else { return .digest(span) }
        return .wholeDigest(span, uncompacted.view(for: span) ?? core.applier.store.publisher.latest().hashes)
    }
}

extension Integrity.Result {
    fileprivate init(_ outcome: Errand.Outcome) {
        switch outcome {
        case .digest(let digest): self = .digest(digest)
        case .ownHash(let hash): self = .ownHash(hash)
        case .compactionHashes(let hashes): self = .compactionHashes(hashes)
        case .history(let report): self = .history(report)
        case .peerHash(let hash): self = .hash(hash)
        default: self = .failed
        }
    }
}
