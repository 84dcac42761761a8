import EtcdConfiguration
import EtcdDataDirectory
import EtcdInvariants
import EtcdLineage
import EtcdMVCC

/// Everything that a running member does to find out whether its store is right, and to help a member whose store is not.
///
/// Facts go in and actions come out. Each protocol is a state machine that waits for the results of its own tickets:
/// ``Comparisons`` of this store with the voters', ``Donations`` of it to damaged members, ``BaseConfirmation`` for backups, and
/// etcd's ``HashCheck``s. All count answers by one ``HashPoll``. The damaged member's side is ``StoreRepair``.
package struct Integrity {
    /// Milliseconds between two comparisons of new revisions. With their timeouts, a difference is found within ten seconds.
    package static let usualPause: Int64 = 2_000

    /// The member and its cluster at one moment. Times are in milliseconds.
    package struct Facts {
        package var now: Int64 = 0
        package var memberID: UInt64
        /// 0 for none.
        package var leader: UInt64 = 0
        package var isVoter = true
        /// Both in ascending order.
        package var otherVoters: [UInt64] = []
        package var otherMembers: [UInt64] = []
        package var removed: Set<UInt64> = []
        /// ``OwnHistory/claimant``.
        package var claimant: UInt64?
        /// Without a digest.
        package var position: HistoryReport
        package var compactedRevision: Int64 = 0
        /// ``OwnHistory/generation``.
        package var generation = 0
        package var isDamaged = false
        /// ``StoreStanding/isOnTrial``.
        package var needsTrial = false
        /// Whether the store was not made by this member, as after a start in the directory of etcd.
        package var isNewFile = false
        /// The first entry that can be sent. A member that is further behind needs a snapshot.
        package var firstIndex: UInt64 = 1
        /// The members to which a snapshot is on its way.
        package var receivers: Set<UInt64> = []
        package var fileSize = 0
        package var requestTimeout: Int64 = 7_000
        package var pause = Integrity.usualPause

        package init(memberID: UInt64, position: HistoryReport) {
            self.memberID = memberID
            self.position = position
        }

        var isLeader: Bool { leader == memberID }
        /// A slow disk reads 10 MB a second.
        var maximumRead: Int64 { Int64(fileSize / 10_000) }
        /// How long a member may take to hash its whole store.
        var wholeTimeout: Int64 { requestTimeout + maximumRead }

        /// For the revision of a compaction, members give that compaction's hash, and etcd 3.4 none. Their current one is the same as
        /// this store's until the next write.
        func hash(of member: UInt64, at revision: Int64, compacted: Int64) -> Work {
            .hash(of: member, revision: revision > compacted ? revision : 0, timeout: wholeTimeout)
        }
    }

    /// What the owner does, and then reports exactly once.
    package enum Work: Equatable {
        case pause(Int64)
        /// Wait until the store has all that the cluster had committed.
        case catchUp
        case digest(HistorySpan)
        case hashStore
        case listCompactionHashes
        /// Only members of this project answer this.
        case history(of: UInt64, HistorySpan, timeout: Int64)
        case hash(of: UInt64, revision: Int64, timeout: Int64)
    }

    package enum Result {
        case failed
        case done
        case digest(HistoryDigest)
        case ownHash(RevisionHash)
        case compactionHashes([RevisionHash])
        case history(HistoryReport)
        case hash(MemberHash)
    }

    package enum Action: Equatable {
        case work(Ticket, Work)
        case note(Note)
        /// Stop using the store, for this reason.
        case stop(String)
        /// Change the store's standing, and keep that on disk.
        case standing(StoreStanding.Event)
        /// Ask for what an operator has decided, and tell ``Integrity/keepStore()``.
        case readDecision
        /// The store is that of a member with this history.
        case adopt(Lineage)
        /// Give the store an origin: other voters have the same, and nobody knows where it came from.
        case chooseOrigin
        case sendStore(to: UInt64, repair: UInt64)
        case confirmBase(UInt64, Bool)
        case confirmWrites(Bool)
        case raiseAlarm(member: UInt64)
    }

    /// An event for the member's log.
    package enum Note: Equatable {
        /// This member has compared its history up to `revision`; the members `differing` have another.
        case compared(HistoryVerdict, revision: Int64, differing: [UInt64])
        /// This member refuses clients from now on because of a dispute, or serves them again.
        case refusesClients(Bool)
        /// These members have other keys, and what follows from that is left to etcd's checks.
        case otherKeys(revision: Int64, than: [UInt64])
        /// This member has the same users as another, with other password hashes.
        case otherPasswords(than: UInt64)
        /// These members have the same keys, and other leases, users or roles; see ``HashPoll/inheritedDifferences``.
        case otherRecords(than: [UInt64])
        /// These members have the same store, and count other voters.
        case otherVoters(than: [UInt64])
        /// This leader sends its store to a member that repairs itself.
        case donates(to: UInt64)
        case check(HashCheckNote)
    }

    private let settings: CorruptionChecks
    private var comparisons: Comparisons
    private var donations = Donations()
    private var checks: [HashCheck] = []
    private var bases: [(id: UInt64, confirmation: BaseConfirmation)] = []
    private var writes: BaseConfirmation?
    private var keys: KeyCheck?
    private var out = Outbox()
    private var isStopped = false
    private var serves = false
    package private(set) var isReady = false

    package init(_ settings: CorruptionChecks) {
        self.settings = settings
        // Whoever sets these flags wants the alarm, which a member that repairs itself would forestall.
        comparisons = Comparisons(raisesAlarms: settings.periodMilliseconds != 0 || settings.compactions)
    }

    /// Whether the store may be wrong, so that clients must go to other members.
    package var refusesClients: Bool { comparisons.dispute.refusesClients }

    /// Whether this member makes etcd's checks when it leads.
    package var raisesAlarms: Bool { comparisons.raisesAlarms }

    /// Whether a snapshot must wait. A copy of a disputed store would decide by chance.
    package var isDisputed: Bool { comparisons.dispute.isOpen }

    /// Whether the store was not confirmed at the start, and no other member has been asked about all of it since.
    package var isUnverified: Bool { comparisons.isUnverified && !isStopped }

    /// Whether this member is comparing or sending its store for a repair.
    package func isDonating(receivers: Set<UInt64>) -> Bool { donations.isBusy(receivers: receivers) }

    /// To be called in the first turn: a member that parted from its cluster may never become ready.
    ///
    /// - Parameter opposition: the members that are known to contradict this one.
    package mutating func start(_ facts: Facts, opposition: StoreStanding.Opposition) -> [Action] {
        comparisons.start(facts, dispute: Dispute(opposition.members, isBeyondKeys: opposition.isBeyondKeys), &out)
        return out.take()
    }

    /// The member has all that was committed before its start.
    package mutating func becomeReady() -> [Action] {
        invariant(!isReady, "a member becomes ready once")
        isReady = true
        if settings.periodMilliseconds > 0 {
            checks.append(HashCheck(.currentRevision, every: settings.periodMilliseconds, &out))
        }
        if settings.compactions {
            checks.append(HashCheck(.compactions, every: settings.compactionsMilliseconds, &out))
        }
        return out.take()
    }

    /// True once. A file that may be anybody's is compared before it is served, if there is a member that can compare it.
    package mutating func beginsToServe(isOnlyVoter: @autoclosure () -> Bool) -> Bool {
        guard !serves, isReady, !comparisons.isOnTrial || isOnlyVoter() else { return false }
        serves = true
        return true
    }

    /// The member is about to stop: it judges nothing more. What others wait for goes on.
    package mutating func stopJudging() { isStopped = true }

    /// The member has stopped, and no more results come.
    package mutating func end() -> [Action] {
        defer { (bases, writes) = ([], nil) }
        return bases.map { .confirmBase($0.id, false) } + (writes == nil ? [] : [.confirmWrites(false)])
    }

    package mutating func take(_ ticket: Ticket, _ result: Result, _ facts: Facts) -> [Action] {
        if !isStopped {
            comparisons.take(ticket, result, facts, &out)
            if facts.needsTrial, serves, !facts.isDamaged, !comparisons.isOnTrial { out.add(.standing(.passedTrial)) }
            keys?.take(ticket, result, facts, &out)
            for place in checks.indices { checks[place].take(ticket, result, facts, &out) }
        }
        donations.take(ticket, result, facts, &out)
        for place in bases.indices { bases[place].confirmation.take(ticket, result, facts, &out) }
        writes?.take(ticket, result, facts, &out)
        return finishConfirmations()
    }

    /// An operator has decided for this member's store.
    package mutating func keepStore() -> [Action] {
        comparisons.dispute.close(&out)
        return out.take()
    }

    /// Answers a damaged member. `leaderURLs` are those of the leader, if this member knows one.
    package mutating func offerStore(
        for request: StoreRequest, leaderURLs: [String], _ facts: Facts
    ) -> (StoreOffer, [Action]) {
        // The decision is for the leader's store, and says nothing about another member's.
        if request.isDecided, facts.isLeader { comparisons.dispute.drop([request.member], &out) }
        // etcd's hash would confirm this store, and the member that knows better may be silent, or the one that asks.
        if facts.isLeader, comparisons.dispute.isBeyondKeys, facts.otherMembers.contains(request.member) {
            return (request.isDecided ? .noMajority : .otherHistory(.unknown), out.take())
        }
        let offer = donations.offer(for: request, leaderURLs: leaderURLs, facts, &out)
        return (offer, out.take())
    }

    /// Finds out whether the cluster confirms the snapshot just taken, which has the history from `compacted` to `revision`.
    /// ``Action/confirmBase(_:_:)`` tells, with `id`.
    package mutating func confirmBase(_ id: UInt64, revision: Int64, compacted: Int64, _ facts: Facts) -> [Action] {
        invariant(!bases.contains { $0.id == id }, "a base is confirmed once")
        bases.append((id, BaseConfirmation(revision: revision, compacted: compacted, facts, &out)))
        return finishConfirmations()
    }

    /// Finds out whether a majority has this member's history from `compacted` to `revision`. ``Action/confirmWrites(_:)`` tells.
    package mutating func confirmWrites(revision: Int64, compacted: Int64, _ facts: Facts) -> [Action] {
        invariant(writes == nil, "writes are confirmed twice at once")
        writes = BaseConfirmation(revision: revision, compacted: compacted, facts, &out)
        return finishConfirmations()
    }

    /// Begins a ``KeyCheck``, unless one is in progress or has just ended.
    package mutating func checkKeysIfDue(_ facts: Facts) -> [Action] {
        if !isStopped, facts.now >= keys?.nextIsDue ?? .min { keys = KeyCheck(facts, &out) }
        return out.take()
    }

    private mutating func finishConfirmations() -> [Action] {
        for (id, confirmation) in bases {
            if let isConfirmed = confirmation.outcome { out.add(.confirmBase(id, isConfirmed)) }
        }
        if let isConfirmed = writes?.outcome {
            writes = nil
            out.add(.confirmWrites(isConfirmed))
        }
        bases.removeAll { $0.confirmation.outcome != nil }
        return out.take()
    }
}

/// Names one ``Integrity/Work``.
package typealias Ticket = UInt64

/// The actions of one step.
struct Outbox {
    private var actions: [Integrity.Action] = []
    private var lastTicket: Ticket = 0

    mutating func add(_ action: Integrity.Action) { actions.append(action) }

    mutating func note(_ note: Integrity.Note) { add(.note(note)) }

    mutating func order(_ work: Integrity.Work) -> Ticket {
        lastTicket += 1
        add(.work(lastTicket, work))
        return lastTicket
    }

    mutating func take() -> [Integrity.Action] {
        defer { actions = [] }
        return actions
    }
}
