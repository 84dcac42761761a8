import EtcdApplier
import EtcdBackend
import EtcdMembership
import EtcdRaftMessages
import EtcdStoreV2
import EtcdWriteAheadLog

/// A snapshot that startup creates from the database, if no snapshot file and log lead to the database's state.
/// Afterwards the directory is an ordinary one, which every version of etcd reads.
extension RestoredLog {
    /// Makes a snapshot if the newest one does not list the members, or has no file: etcd 3.8 sends and leaves such
    /// snapshots.
    mutating func replaceMissingSnapshot(
        _ backend: Backend, in snapshots: SnapshotDirectory, servesStoreV2: Bool
    ) throws(StartError) {
        let applied = backend.consistentIndex
        if let record = recordWithoutFile {
            let mayBeMissing = try explaining("cannot read \(backend.path)") {
                try snapshots.mayLackFile(of: record, beside: backend)
            }
            if snapshot.metadata.index < record.index {
                // The log still leads from an older snapshot to this one. But it may pass through a version of the cluster that
                // this server refuses, so the database is preferred.
                guard mayBeMissing, applied >= record.index else { return }
            } else if !mayBeMissing || servesStoreV2 {
                let otherwise = mayBeMissing ? ", or start without --enable-v2 if no v2 keys were kept" : ""
                throw StartError(
                    "\(snapshots.path) has no valid file for the snapshot at index \(record.index), and the write-ahead log "
                        + "\(log.path) lacks entries before it; \(Cluster.replacementAdvice)\(otherwise)")
            }
        } else if snapshot.isEmpty || !snapshot.data.isEmpty {
            return
        }
        let knownTerm = applied <= hardState.commit ? term(at: applied) : nil
        let cluster = try explaining("cannot read \(backend.path)") { try Cluster(id: clusterID, storedIn: backend) }
        try beginAtDatabase(backend, with: cluster, term: knownTerm ?? backend.term, snapshots)
        notes.append(
            "no snapshot file lists the members, as after etcd 3.8: created one from the database at index \(applied)")
    }

    /// Saves a snapshot at the last entry that the database has applied, which has `term`, and lets the log begin there.
    ///
    /// The snapshot takes effect only once the hard state says that its index is committed, so after a crash this is
    /// done again.
    mutating func beginAtDatabase(
        _ backend: Backend, with cluster: Cluster, term: UInt64, _ snapshots: SnapshotDirectory
    ) throws(StartError) {
        let index = backend.consistentIndex
        try checkDistance(to: index)
        let made = try explaining("cannot make a snapshot of the database \(backend.path)") {
            if let refusal = StartError(unlessServed: cluster.version) { throw refusal }
            guard !cluster.confState.voters.isEmpty else { throw StartError("it lists no voting member") }
            let place = SnapshotMetadata(confState: cluster.confState, index: index, term: term)
            let made = Snapshot(data: try keyTree(upTo: index, cluster).encoded(), metadata: place)
            try HistoryFile(beside: snapshots.path, on: snapshots.disk).expect(place, madeFrom: self)
            try snapshots.save(made)
            // A second record of a leader's snapshot would once more drop the entries before it.
            if index > snapshot.metadata.index {
                try log.saveSnapshot(WALSnapshot(index: index, term: term, confState: place.confState))
            }
            return made
        }
        entries = self.term(at: index) == term ? entries.filter { $0.index > index } : []
        snapshot = made
        if term > hardState.term { (hardState.term, hardState.vote) = (term, 0) }
        hardState.commit = max(hardState.commit, index)
        try explaining("cannot continue the write-ahead log") { try append([]) }
    }

    /// The v2 store with `cluster` in it. Its keys are not in the database, so it has those that snapshot and log still
    /// know of.
    private func keyTree(upTo index: UInt64, _ cluster: Cluster) throws -> KeyTree {
        let tree = snapshot.data.isEmpty ? KeyTree() : try KeyTree(decoding: snapshot.data)
        for entry in entries where entry.index <= index && entry.type == .normal && !entry.data.isEmpty {
            let request = entry.data.withUnsafeBytes { Applier.storeV2Request(in: $0) }
            if let request { _ = tree.apply(request) }
        }
        cluster.replaceRecords(in: tree)
        return tree
    }
}

extension Cluster {
    /// The cluster as the database has it. `voter` votes whatever that says: early patches of etcd 3.5 do not store promotions.
    init(id: UInt64, storedIn backend: Backend, voter: UInt64? = nil) throws {
        let members = try backend.all(.members).map { record in
            guard var member = MemberJSON.member(record.value) else {
                throw StartError("its member \(String(decoding: record.key, as: UTF8.self)) cannot be read")
            }
            if member.id == voter { member.isLearner = false }
            return member
        }
        let removed = try backend.all(.membersRemoved).compactMap {
            UInt64(String(decoding: $0.key, as: UTF8.self), radix: 16)
        }
        self.init(id: id, members: members, removed: Set(removed), version: try Applier.storedVersion(backend))
    }

    /// Raft's configuration with these members.
    var confState: ConfState {
        ConfState(
            voters: sortedMembers.filter { !$0.isLearner }.map(\.id),
            learners: sortedMembers.filter(\.isLearner).map(\.id))
    }
}
