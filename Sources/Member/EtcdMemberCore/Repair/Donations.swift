import EtcdMembership
import EtcdRaftMessages

/// A damaged member asks for a store. It repeats the request until one has arrived.
package struct StoreRequest: Codable, Equatable, Sendable {
    package var member: UInt64
    /// A random number that names this repair. The store that is sent for it is newer than its first request.
    package var repair: UInt64
    /// The bytes for which the member's disk has room.
    package var room: Int

    /// What the snapshot's message carries, unlike one that Raft has sent.
    var context: [UInt8] { Array("repair \(repair)".utf8) }
}

/// The answer to a ``StoreRequest``.
package enum StoreOffer: Codable, Equatable, Sendable {
    /// The member that was asked does not lead. It names the leader's peer URLs, if it knows one.
    case notLeader(leader: [String])
    case comparing
    case sending
    case noMajority
    case noRoom(bytes: Int)
    /// The last transfer has failed, and the next is not due yet.
    case failed
    case notAMember
    case removed
}

/// The leader's side of repairs. It gives its store only after a quorum without the damaged member has confirmed that the store is
/// current, and a majority of the voters has the same hash. The store travels as any snapshot does, and is checked at both ends.
struct Donations {
    fileprivate enum Stage {
        case comparing
        case sending
        case pausing(until: Int64, StoreOffer)
    }

    fileprivate struct Donation {
        let repair: UInt64
        var stage = Stage.pausing(until: .min, .failed)
        var attempts: Int64 = 0

        /// Each attempt reads the whole store, so the pause after one doubles up to half a minute.
        var backoff: Int64 { 250 << min(attempts, 7) }
        /// The time that the others get to reach the revision that is compared.
        var lead: Int64 { 25 << min(attempts, 5) }
    }

    /// By the member that has asked.
    fileprivate var all: [UInt64: Donation] = [:]
}

extension MemberLoop {
    /// Whether this member is comparing or sending its store for a repair.
    package var isDonating: Bool {
        donations.all.contains { member, donation in
            if case .comparing = donation.stage { true } else { core.transfers.underWay[member] != nil }
        }
    }

    func offerStore(for request: StoreRequest) -> StoreOffer {
        let (cluster, member) = (core.applier.cluster, request.member)
        if cluster.removed.contains(member) { return .removed }
        guard core.isLeader else { return .notLeader(leader: cluster.members[core.leader]?.peerURLs ?? []) }
        guard cluster.members[member] != nil, member != core.settings.memberID else { return .notAMember }
        let size = core.applier.backend.fileSize
        guard size <= request.room else { return .noRoom(bytes: size) }
        donations.all = donations.all.filter { cluster.members[$0.key] != nil }
        var donation =
            donations.all[member].flatMap { $0.repair == request.repair ? $0 : nil }
            ?? Donations.Donation(repair: request.repair)
        switch donation.stage {
        case .comparing: return .comparing
        case .sending:
            if core.transfers.underWay[member] == nil {
                donations.all[member]?.stage = .pausing(until: now + donation.backoff, .failed)
            }
            return .sending
        case .pausing(let until, let offer):
            guard now >= until else { return offer }
            donation.stage = .comparing
            donation.attempts += 1
            donations.all[member] = donation
            confirmStore(without: member, lead: donation.lead) { [unowned self] in donate(for: request, $0) }
            return .comparing
        }
    }

    private func donate(for request: StoreRequest, _ isConfirmed: Bool) {
        let member = request.member
        guard let donation = donations.all[member], donation.repair == request.repair else { return }
        guard isConfirmed, core.isLeader, !core.isDamaged else {
            donations.all[member]?.stage = .pausing(until: now + donation.backoff, .noMajority)
            return
        }
        donations.all[member]?.stage = .sending
        note(.donatesStore(to: member))
        // The log is kept from the snapshot's index on, so that the member can continue with entries.
        var message = Message(type: .snapshot, to: member, term: core.term, context: request.context)
        message.from = core.settings.memberID
        message.snapshot = Snapshot(
            data: [], metadata: SnapshotMetadata(confState: core.confState, index: core.appliedIndex, term: core.term))
        core.hold(message)
        asksForTurn()
    }

    /// Tells `done` whether this store has all that was committed before, and a majority has the same. Members of etcd count, too.
    private func confirmStore(without member: UInt64, lead: Int64, _ done: @escaping (Bool) -> Void) {
        whenCurrent(timeout: core.settings.requestTimeout) { [unowned self] error in
            guard error == nil else { return done(false) }
            let revision = core.applier.store.currentRevision
            pause(lead) { [unowned self] in compareStore(at: revision, without: member, done) }
        }
    }

    private func compareStore(at revision: Int64, without member: UInt64, _ done: @escaping (Bool) -> Void) {
        let quorum = core.confState.voters.count / 2 + 1
        // For the revision of a compaction, members give that compaction's hash, and etcd 3.4 none. Their current one is the same
        // as this store's unless there was a write, and then the next attempt has a later revision.
        let asked = revision > core.applier.store.compactedRevision ? revision : 0
        let works =
            [Errand.Work.digest(HistorySpan(after: nil, through: revision))]
            + otherVoters.filter { $0.id != member }.map {
                .ask($0, .hash(revision: asked), timeout: wholeHashTimeout)
            }
        var (missing, own, others) = (works.count, HistoryDigest?.none, [MemberHash]())
        for work in works {
            order(work) { outcome in
                guard missing > 0 else { return }
                missing -= 1
                if case .digest(let digest) = outcome { own = digest }
                if case .peerHash(let hash) = outcome { others.append(hash) }
                let equal = others.count { $0.compactRevision == own?.base && $0.hash == own?.hash }
                let isConfirmed = own != nil && equal + 1 >= quorum
                if isConfirmed { missing = 0 }
                if missing == 0 { done(isConfirmed) }
            }
        }
    }
}
