import EtcdRaftMessages
import EtcdRepair

/// Snapshots on their way to other members.
///
/// Raft asks for a snapshot with a message that names the last one saved. What is sent is newer: the state at the next
/// commit of the backend, since only what is committed can be read while writes go on.
struct SnapshotTransfers {
    /// Snapshots in progress at a time; each pins pages of the database (etcd's `maxInFlightMsgSnap`).
    static let limit = 16
    /// The log is kept for this many milliseconds after a snapshot arrived, so that its receiver can follow with
    /// entries and does not need another (etcd's `releaseDelayAfterSnapshot`).
    static let releaseDelay: Int64 = 30_000

    enum Stage {
        /// Waits for a commit of the backend to begin.
        case waiting
        /// The commit whose state it describes is in progress.
        case committing
        /// It was handed out, and its result is not known yet.
        case sending
    }

    struct Transfer {
        var message: Message
        /// The index of the snapshot that Raft believes was sent; Raft sends entries from there on afterwards.
        var base: UInt64
        /// The repair that it is for; nil if Raft has asked for it.
        var repair: UInt64?
        var stage = Stage.waiting
    }

    /// By receiver; one at a time to each.
    var underWay: [UInt64: Transfer] = [:]
    /// The bases of snapshots that have arrived, by receiver, and until when the log is kept for them; nil until the
    /// next turn.
    var arrived: [UInt64: (base: UInt64, until: Int64?)] = [:]

    var isEmpty: Bool { underWay.isEmpty && arrived.isEmpty }

    /// Entries after this index must be kept.
    var neededFrom: UInt64 {
        min(underWay.values.map(\.base).min() ?? .max, arrived.values.map(\.base).min() ?? .max)
    }
}

extension MemberCore {
    /// The snapshot that was handed out for `member` has arrived, or was lost. Call this for every one: Raft sends
    /// nothing to that member until then.
    package func reportSnapshot(to member: UInt64, succeeded: Bool) {
        requests.append(.snapshotSent(to: member, succeeded: succeeded))
        guard let transfer = transfers.underWay[member], transfer.stage == .sending else { return }
        transfers.underWay[member] = nil
        guard succeeded else { return }
        transfers.arrived[member] = (transfer.base, nil)
        // Raft knows nothing of a store for a repair, and would send another once the log is compacted up to it.
        if transfer.repair != nil { requests.append(.probe(member, after: transfer.base)) }
    }

    /// Reports the snapshot, and lets an entry follow one that Raft has asked for.
    func finishSnapshot(to member: UInt64, succeeded: Bool) {
        let transfer = transfers.underWay[member]
        reportSnapshot(to: member, succeeded: succeeded)
        if succeeded, transfer?.repair == nil, let index = transfer?.message.snapshot?.metadata.index {
            requests.append(.followSnapshot(at: index))
        }
    }

    /// The snapshot for `member` must not be sent now. It may not need one: Raft knows only what it has acknowledged.
    func withholdSnapshot(from member: UInt64) {
        reportSnapshot(to: member, succeeded: false)
        requests.append(.probe(member, after: nil))
    }

    /// Keeps Raft's order to send a snapshot until a commit has made one.
    func hold(_ message: Message, repair: UInt64? = nil) {
        let base = message.snapshot?.metadata.index ?? 0
        let isBeingSent = transfers.underWay[message.to]?.stage == .sending
        let isNew = transfers.underWay[message.to] == nil
        if isBeingSent || (isNew && transfers.underWay.count >= SnapshotTransfers.limit) {
            // Raft will ask again at one of the next heartbeats.
            requests.append(.snapshotSent(to: message.to, succeeded: false))
            return
        }
        transfers.underWay[message.to] = SnapshotTransfers.Transfer(message: message, base: base, repair: repair)
    }

    /// Asks for the commit that waiting snapshots need, or hands them out if there is nothing to commit. Also stops
    /// keeping the log for snapshots that arrived long enough ago.
    func prepareSnapshots(now: Int64) {
        guard !transfers.isEmpty else { return }
        for (member, held) in transfers.arrived {
            let until = held.until ?? now + SnapshotTransfers.releaseDelay
            transfers.arrived[member] = now < until ? (held.base, until) : nil
        }
        let known = Set(confState.voters + confState.learners + confState.votersOutgoing)
        transfers.underWay = transfers.underWay.filter { member, transfer in
            known.contains(member) && (transfer.stage == .sending || isCurrent(transfer))
        }
        guard transfers.underWay.values.contains(where: { $0.stage == .waiting }) else { return }
        if isStateCommitted {
            guard mayUseStore else { return }
            mergeSnapshots()
            handOutSnapshots()
        } else {
            output.wantsCommit = true
        }
    }

    /// Whether a turn that may use the store would hand out a snapshot.
    var hasSnapshotsToHandOut: Bool {
        !transfers.underWay.isEmpty && transfers.underWay.values.contains { $0.stage == .waiting } && isStateCommitted
    }

    /// Whether the backend's file holds exactly what is applied. After a restart it holds more until the member has
    /// caught up.
    private var isStateCommitted: Bool {
        applier.backend.hasCommittedAll && applier.backend.consistentIndex == appliedIndex
    }

    /// Whether the leader that ordered a transfer still leads.
    private func isCurrent(_ transfer: SnapshotTransfers.Transfer) -> Bool {
        isLeader && transfer.message.term == term
    }

    /// Puts the state at the commit that begins now into the messages that wait for it.
    func mergeSnapshots() {
        guard transfers.underWay.values.contains(where: { $0.stage == .waiting }),
            applier.backend.consistentIndex == appliedIndex
        else { return }
        let snapshot = presentSnapshot()
        for (member, transfer) in transfers.underWay where transfer.stage == .waiting {
            transfers.underWay[member]?.message.snapshot = snapshot
            transfers.underWay[member]?.message.context =
                SnapshotLabel(history.record.lineage, isConfirmed: history.record.isConfirmed, repair: transfer.repair)
                .encoded
            transfers.underWay[member]?.stage = .committing
        }
    }

    /// Hands out the snapshots whose commit has finished.
    func handOutSnapshots() {
        for member in transfers.underWay.keys.sorted() {
            guard let transfer = transfers.underWay[member], transfer.stage == .committing else { continue }
            guard isCurrent(transfer) else {
                transfers.underWay[member] = nil
                continue
            }
            transfers.underWay[member]?.stage = .sending
            output.snapshotsToSend.append(transfer.message)
        }
    }
}
