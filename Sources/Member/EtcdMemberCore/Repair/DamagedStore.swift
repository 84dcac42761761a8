import EtcdApplier
import EtcdAuth
import EtcdBackend
import EtcdChecksum
import EtcdDataDirectory
import EtcdMVCC
import EtcdMembership
import EtcdRaftMessages
import EtcdRepair

/// What the core knows about its store's integrity. The protocols that act on it are in `EtcdRepair`.
extension MemberCore {
    /// What any thread has found wrong with the database, or that other members have other data.
    var damage: DatabaseDamage? {
        guard let text = applier.backend.damage.first ?? applier.store.damage.map({ "\($0)" }) else { return nil }
        var damage = distrust ?? DatabaseDamage(text)
        damage.contents = contents
        return damage
    }

    /// Whether the database is damaged. The loop then ends as soon as this member no longer leads.
    package var isDamaged: Bool { applier.backend.damage.first != nil || applier.store.damage != nil }

    package var contents: StoreContents {
        StoreContents(keys: applier.store.keyCount, revision: applier.store.currentRevision)
    }

    /// The store is whole, and must not be used all the same.
    func distrustStore(_ kind: DatabaseDamage.Kind, _ reason: String) {
        guard applier.backend.damage.first == nil else { return }
        distrust = DatabaseDamage(reason, kind: kind)
        applier.backend.damage.note(DatabaseDamage(reason))
    }

    /// Whether a leader's snapshot may replace the store. If not, the member stops using that too, since it cannot follow.
    func admitsSnapshot(_ message: Message) -> Bool {
        guard let refusal = history.refusal(of: message) else { return true }
        refuseSnapshot(message, because: refusal)
        return false
    }

    private func refuseSnapshot(_ message: Message, because reason: String) {
        distrustStore(.differs, "the leader \(Identity.text(message.from)) has sent a snapshot, but \(reason)")
    }

    /// The index of the snapshot in `message`, unless Raft would ignore it.
    private func indexToRestore(_ message: Message) -> UInt64? {
        let index = message.snapshot?.metadata.index ?? 0
        return message.term >= term && index > committedIndex ? index : nil
    }

    /// The order to compare a snapshot that has arrived. A store that has never had a key is not compared.
    func beginSnapshotComparison() -> BackendWork.Order? {
        guard let message = snapshotIntake.begin(applied: appliedIndex, committed: committedIndex) else { return nil }
        guard let index = indexToRestore(message) else {
            finishSnapshotComparison(.continues)
            return nil
        }
        let own = applier.store.currentRevision > 1 ? applier.backend.view() : nil
        let lineage = SnapshotLabel(message)?.lineage
        return .compareSnapshot(index: index, lineage, after: history.record, with: own, history.demand(on: message))
    }

    func finishSnapshotComparison(_ finding: SnapshotIntake.Finding) {
        let message = snapshotIntake.current
        var isAdmitted = false
        switch finding {
        case .unreadable: break
        case .differs(let revision) where indexToRestore(message) != nil:
            refuseSnapshot(message, because: "its store differs from this member's at revision \(revision)")
        case .lacksKeys where indexToRestore(message) != nil:
            refuseSnapshot(message, because: "its store lacks keys of this member's, and may have another history")
        case .continues, .differs, .lacksKeys:
            isAdmitted = !isDamaged && (message.term < term || admitsSnapshot(message))
        }
        requests.append(.snapshotVerdict(isAdmitted ? message : nil))
    }

    /// To be called once an entry of this run is applied. That comes after all that was committed before the start, so a database
    /// that is still further on has its entries from elsewhere.
    func fitsItsCluster() -> Bool {
        guard appliedIndex < applier.backend.consistentIndex else { return true }
        distrustStore(
            .ahead,
            "it has applied entries up to index \(applier.backend.consistentIndex), but its cluster has reached only \(appliedIndex)"
        )
        return false
    }

    func endReason(for refusal: StartError) -> EndReason {
        damage.map(EndReason.init) ?? EndReason("the member cannot follow its cluster", refusal)
    }

    /// After a start the database is ahead of the applied index.
    func position(recordsAt asked: UInt64? = nil) -> HistoryReport {
        let index = max(appliedIndex, applier.backend.consistentIndex)
        var report = HistoryReport(
            index: index, revision: applier.store.currentRevision,
            records: asked ?? index <= index ? history.records(at: asked ?? index) : nil,
            lineage: history.record.lineage, isConfirmed: history.record.isConfirmed)
        report.passwords = recordsDigest.passwords
        // A snapshot without members has got them from a database, which may be further on.
        if case let place = asked ?? index, applier.membersKnownUpTo <= place, place <= appliedIndex {
            report.members = history.members(at: place)
        }
        return report
    }

    func integrityFacts(now: Int64, pause: Int64) -> Integrity.Facts {
        let others = applier.cluster.sortedMembers.filter { $0.id != settings.memberID }
        var facts = Integrity.Facts(memberID: settings.memberID, position: position())
        facts.now = now
        facts.leader = leader
        facts.isVoter = confState.voters.contains(settings.memberID)
        facts.otherVoters = others.filter { !$0.isLearner }.map(\.id)
        facts.otherMembers = others.map(\.id)
        facts.removed = Set(applier.cluster.removed)
        facts.claimant = history.claimant
        facts.compactedRevision = applier.store.compactedRevision
        facts.generation = history.generation
        facts.isDamaged = isDamaged
        facts.needsTrial = history.record.standing.isOnTrial
        facts.isNewFile = applier.backend.database.hasNewChecksums
        facts.firstIndex = raft.firstAvailableIndex
        facts.receivers = Set(transfers.underWay.keys)
        facts.fileSize = applier.backend.fileSize
        facts.requestTimeout = settings.requestTimeout
        facts.pause = pause
        return facts
    }

    /// Whether the snapshot for `member` must wait until the store is confirmed. One for a repair has been.
    func mustWaitWithSnapshot(for member: UInt64, _ integrity: Integrity, now: Int64) -> Bool {
        if isDamaged { return true }
        if transfers.underWay[member]?.repair != nil { return false }
        // A leader that is not ready after two election timeouts may need the receiver for its quorum.
        let mayWait = integrity.isReady || now < (raft.electedAt ?? now) + 2 * settings.electionMilliseconds
        return integrity.isDisputed || integrity.isUnverified && mayWait
    }

    /// Sends the store for a repair. The log is kept from the snapshot's index on, so that the member can continue with entries.
    func donateStore(to member: UInt64, repair: UInt64) {
        var message = Message(type: .snapshot, to: member, term: term)
        message.from = settings.memberID
        message.snapshot = Snapshot(
            data: [], metadata: SnapshotMetadata(confState: confState, index: appliedIndex, term: term))
        hold(message, repair: repair)
    }
}

/// The hash of leases, users and roles. It is asked for after every entry, and users and roles rarely change.
struct RecordsDigest {
    private var auth: (state: AuthState, digest: UInt64)?
    private(set) var passwords: UInt64 = 0

    mutating func value(of applier: Applier) -> UInt64 {
        let state = applier.auth.state
        if auth?.state !== state {
            // Members with other auth revisions refuse other entries.
            auth = (state, state.digest &+ (state.isEnabled ? state.revision : 0))
            let hashes = state.userNames.compactMap { state.user(String(decoding: $0, as: UTF8.self))?.passwordHash }
            passwords = UInt64(hashes.reduce(0) { CRC32C.update($0, $1) })
        }
        return applier.lessor.digest ^ (auth?.digest ?? 0)
    }
}

extension EndReason {
    package init(_ damage: DatabaseDamage) {
        self.init(damage.kind == .corrupt ? "the database is damaged" : "the database differs from its cluster", damage)
    }
}
