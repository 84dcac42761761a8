import EtcdAPI
import EtcdApplier
import EtcdConsensus
import EtcdInvariants
import EtcdRaftMessages
import EtcdRepair

/// A member that may have applied an entry differently from the others acknowledges nothing until a majority has its hash.
///
/// etcd's hash covers only keys. A difference in users or roles shows there once the others drop a write that this member has
/// applied, so each response waits for a comparison until a majority has such a write. Other differences show only later, as when
/// a lease is first used. So the member goes on checking its keys against the others' for as long as one of them runs etcd.
struct Doubt {
    private enum State {
        case settled
        /// `ownWrite` is the first revision that a client of this member has made since. No comparison covers `held` yet.
        case holding(ownWrite: Int64?, held: [RequestOutcome])
        /// Responses leave at once, and the keys are still checked.
        case watching
    }

    private var state = State.settled
    /// The comparison in progress, and the responses that it covers.
    private var comparing: (revision: Int64, held: [RequestOutcome])?
    /// The auth revision at which an inherited difference has last opened a doubt.
    fileprivate var doubtedAuthRevision: UInt64?
    /// The auth revision of the last refused entry that has opened a doubt.
    fileprivate var refusedAuthRevision: UInt64 = 0

    var isOpen: Bool { if case .settled = state { false } else { true } }

    var holdsResponses: Bool { if case .holding = state { true } else { false } }

    /// The doubt begins, or begins again.
    mutating func begin() {
        let held = if case .holding(_, let held) = state { held } else { [RequestOutcome]() }
        state = .holding(ownWrite: nil, held: held)
    }

    mutating func noteOwnWrite(at revision: Int64) {
        if case .holding(nil, let held) = state { state = .holding(ownWrite: revision, held: held) }
    }

    /// Holds `answers` back. Returns whether to compare the store, which is at `revision`; ``compared(_:_:)`` must then follow.
    mutating func hold(_ answers: [RequestOutcome], at revision: Int64) -> Bool {
        guard case .holding(let ownWrite, var held) = state else {
            invariantFailure("a response is held back without a doubt")
        }
        held += answers
        let compares = comparing == nil && !held.isEmpty
        if compares { comparing = (revision, exchange(&held, with: [])) }
        state = .holding(ownWrite: ownWrite, held: held)
        return compares
    }

    /// Releases the responses that the comparison covers. If no majority has the same hash, their clients get the error that says that
    /// a write may or may not have been applied.
    mutating func compared(_ isConfirmed: Bool, _ answers: inout [RequestOutcome]) {
        guard let (revision, covered) = comparing.take() else {
            invariantFailure("a comparison ends that has not begun")
        }
        answers += isConfirmed ? covered : covered.map { RequestOutcome(id: $0.id, .failure(.timeout)) }
        guard isConfirmed, case .holding(let ownWrite?, let held) = state, revision >= ownWrite else { return }
        answers += held
        state = .watching
    }

    /// No other member runs etcd, so the regular comparisons reach them all.
    mutating func stopWatching() {
        if case .watching = state { state = .settled }
    }

    /// The member stops. Its next start takes up an open doubt again.
    mutating func end(_ answers: inout [RequestOutcome]) {
        guard case .holding(_, let held) = state else { return }
        answers += held.map { RequestOutcome(id: $0.id, .failure(.stopped)) }
        state = .watching
    }
}

extension MemberCore {
    /// A client of this member has made a revision by `entry`. That tests this member's auth revision only if the entry carries it,
    /// and if the others check it. They do not for root's revocations, nor always under an alarm.
    func noteOwnWrite(_ entry: Entry) {
        let auth = applier.auth.state
        let isChecked = entry.data.withUnsafeBytes { bytes in
            guard let request = try? RaftRequestView(bytes) else { return false }
            return request.kind != .leaseRevoke && request.header.authRevision == auth.revision
        }
        guard !auth.isEnabled || isChecked && applier.raisedAlarms.isEmpty else { return }
        doubt.noteOwnWrite(at: applier.store.currentRevision)
    }

    /// This member has refused a write because users or roles have changed since `revision`. Usually all members do. But it is also
    /// the only sign that a member of etcd counts a lower auth revision, and has applied the write. One comparison for each such
    /// revision tells which.
    func doubtRefusal(ofAuthRevision revision: UInt64) {
        guard revision > doubt.refusedAuthRevision, mayHaveEtcdPeer() else { return }
        doubt.refusedAuthRevision = revision
        doubt.begin()
    }
}

extension MemberLoop {
    /// Another member has other leases, users or roles. If its auth revision is higher, it drops the writes that come through this one.
    func doubtInheritedRecords() {
        let auth = core.applier.auth.state
        guard auth.isEnabled, exchange(&core.doubt.doubtedAuthRevision, with: auth.revision) != auth.revision else {
            return
        }
        core.doubt.begin()
    }

    /// Lets Raft's owner answer the requests that `output` has applied, or holds the responses to clients back.
    func passOnOutcomes(of output: MemberCore.Output) {
        if core.doubt.isOpen, pending.hasTicked {
            if !core.mayHaveEtcdPeer() { core.doubt.stopWatching() }
            if core.doubt.isOpen { carryOut(integrity.checkKeysIfDue(integrityFacts)) }
        }
        unreported.withoutTimeout += output.requestsWithoutTimeout
        guard core.doubt.holdsResponses else { return unreported.outcomes += output.outcomes.map(RequestOutcome.init) }
        var answers: [RequestOutcome] = []
        for outcome in output.outcomes.map(RequestOutcome.init) {
            let isOwn = Applier.mayHaveAssigned(outcome.id, member: core.settings.memberID)
            let isClients = isOwn && RequestIDs.Series.clients.contains(outcome.id)
            if isClients { answers.append(outcome) } else { unreported.outcomes.append(outcome) }
        }
        let store = core.applier.store.publisher.latest()
        if core.doubt.hold(answers, at: store.currentRevision) {
            carryOut(
                integrity.confirmWrites(
                    revision: store.currentRevision, compacted: store.compactedRevision, integrityFacts))
        }
    }
}
