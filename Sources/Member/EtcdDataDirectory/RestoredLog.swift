import EtcdApplier
import EtcdBackend
import EtcdDisk
import EtcdMembership
import EtcdRaft
import EtcdRaftMessages
import EtcdStoreV2
import EtcdWireFormat
import EtcdWriteAheadLog

/// A member's open log, and what was read from it.
package struct RestoredLog {
    package var log: WriteAheadLog
    package var snapshot: Snapshot
    package var hardState: HardState
    package var entries: [Entry]
    package var memberID: UInt64
    package var clusterID: UInt64
    package var firstPeers: [Member] = []
    package var notes: [String] = []
    /// See ``LogStart/recordWithoutFile``.
    var recordWithoutFile: WALSnapshot?

    /// The log in the data directory, from its newest good snapshot on. The database has applied entries up to `applied`.
    static func open(
        _ paths: MemberPaths, disk: any Disk, options: WriteAheadLog.Options, applied: UInt64
    ) throws(StartError) -> RestoredLog {
        try explaining("cannot open the write-ahead log \(paths.wal)") {
            let start = try LogStart(log: paths.wal, snapshots: SnapshotDirectory(disk: disk, path: paths.snapshots))
            let opened = try WriteAheadLog.openRepairing(
                disk: disk, directory: paths.wal, at: start.place, options: options
            ) { commitsAreDurable($0, from: start, applied: applied) }
            let ids = try ids(in: opened.contents.metadata)
            var notes = start.damaged.map { "\($0)" }
            if let repair = opened.repair {
                notes.append(
                    "repaired the torn tail of \(repair.file) at byte \(repair.offset); the damaged file is \(repair.copy)"
                )
            }
            return RestoredLog(
                log: opened.log, snapshot: start.snapshot, hardState: opened.contents.hardState,
                entries: opened.contents.entries, memberID: ids.member, clusterID: ids.cluster, notes: notes,
                recordWithoutFile: start.recordWithoutFile)
        }
    }

    /// Reads the log without changing it, and refuses the damage that a start would refuse.
    package static func read(_ path: String, from start: LogStart, disk: any Disk, applied: UInt64) throws(WALError)
        -> LogContents
    {
        try WriteAheadLog.read(disk: disk, directory: path, at: start.place) {
            commitsAreDurable($0, from: start, applied: applied)
        }
    }

    /// The member and cluster that the log belongs to. That member may be running.
    package static func ids(_ paths: MemberPaths, on disk: any Disk) throws -> (member: UInt64, cluster: UInt64) {
        try ids(in: WriteAheadLog.metadata(disk: disk, directory: paths.wal))
    }

    /// A member applies only what is on its own disk, and the only voter commits nothing else.
    private static func commitsAreDurable(_ contents: LogContents, from start: LogStart, applied: UInt64) -> Bool {
        let own = (try? ids(in: contents.metadata))?.member ?? 0
        return applied > (contents.entries.last?.index ?? start.place.index)
            || members(after: start.snapshot, contents.entries).voters == [own]
    }

    /// The index of the last entry, or that of the snapshot if there is none after it.
    var lastIndex: UInt64 { entries.last?.index ?? snapshot.metadata.index }

    /// The term of the entry at `index`; nil if neither log nor snapshot has it.
    func term(at index: UInt64) -> UInt64? {
        let first = snapshot.metadata.index
        guard index >= first, index <= lastIndex else { return nil }
        return index == first ? snapshot.metadata.term : entries[Int(index - first - 1)].term
    }

    /// Whether `backend` is this member's own, whatever its checksums say; nil if nothing shows that. Its own lists it from the entry on
    /// that added it, and ends with one of these entries.
    func owns(_ backend: Backend) -> Bool? {
        let index = backend.consistentIndex
        guard let listed = try? backend.all(.members) else { return nil }
        guard listed.contains(where: { $0.key.elementsEqual(Identity.text(memberID).utf8) }) else {
            let (voters, learners) = Self.members(after: snapshot, Array(entries.prefix { $0.index <= index }))
            // etcd 3.4 stores no term, and its restore stores no new members.
            return backend.term > 0 && voters.union(learners).contains(memberID) ? false : nil
        }
        guard let logged = term(at: index) else { return nil }
        // Where etcd 3.4 can run, it may have left the term that another program stored earlier.
        let admitsVersion34 = (try? Applier.storedVersion(backend)).map { $0 < .clusterRequests } ?? false
        return (admitsVersion34 ? backend.term <= logged : [0, logged].contains(backend.term)) ? true : nil
    }

    /// What the snapshot and then the entries say about members, oldest first. A member that was updated appears again.
    package var memberRecords: [Member] {
        let known = (try? Cluster(id: clusterID, in: KeyTree(decoding: snapshot.data)))?.sortedMembers ?? []
        let changes = entries.filter { $0.type == .configurationChange }
        return known + changes.compactMap { try? MemberJSON.member(ConfigurationChange(decoding: $0.data).context) }
    }

    /// The members after the snapshot and all entries.
    package var members: (voters: Set<UInt64>, learners: Set<UInt64>) { Self.members(after: snapshot, entries) }

    /// The members after `snapshot` and `entries`. The log does not tell whether a second learner was allowed, so those of both
    /// outcomes count.
    static func members(
        after snapshot: Snapshot, _ entries: [Entry]
    ) -> (voters: Set<UInt64>, learners: Set<UInt64>) {
        let changes = entries.filter { $0.type == .configurationChange }
            .compactMap { try? ConfigurationChange(decoding: $0.data) }.filter { $0.nodeID != 0 }
        let strict = members(after: snapshot, changes, maximumLearners: Cluster.defaultMaximumLearners)
        let unlimited = members(after: snapshot, changes, maximumLearners: .max)
        let voters = strict.voters.union(unlimited.voters)
        return (voters, strict.learners.union(unlimited.learners).subtracting(voters))
    }

    private static func members(
        after snapshot: Snapshot, _ changes: [ConfigurationChange], maximumLearners: Int
    ) -> (voters: Set<UInt64>, learners: Set<UInt64>) {
        var voters = Set(snapshot.metadata.confState.voters)
        var learners = Set(snapshot.metadata.confState.learners)
        for change in accepted(changes, after: snapshot, maximumLearners: maximumLearners) {
            switch change.type {
            case .addNode: voters.insert(change.nodeID)
            case .addLearnerNode: learners.insert(change.nodeID)
            case .removeNode:
                voters.remove(change.nodeID)
                learners.remove(change.nodeID)
            case .updateNode: break
            }
        }
        return (voters, learners)
    }

    /// A change is refused only when it is applied, so it stays in the log. After a snapshot without members all count.
    private static func accepted(
        _ changes: [ConfigurationChange], after snapshot: Snapshot, maximumLearners: Int
    ) -> [ConfigurationChange] {
        guard !changes.isEmpty else { return [] }
        var known = snapshot.isEmpty ? Cluster(id: 0) : try? Cluster(id: 0, in: KeyTree(decoding: snapshot.data))
        return changes.filter { change in
            guard var cluster = known else { return true }
            do throws(Cluster.Refusal) {
                try cluster.validate(change, maximumLearners: maximumLearners)
                _ = try cluster.apply(change)
            } catch {
                return false
            }
            // Raft keeps its last voter.
            guard !cluster.confState.voters.isEmpty else { return false }
            known = cluster
            return true
        }
    }

    /// Appends `added` and the hard state, durably.
    mutating func append(_ added: [Entry]) throws(WALError) {
        try log.append(added, hardState: hardState)
        try log.synchronize()
        entries += added
    }

    /// More entries than etcd ever has between the end of its log and what its database has applied.
    private static let largestGap: UInt64 = 1 << 20

    /// Refuses a database that has applied entries up to `index`, if that is too far ahead to belong to this log.
    func checkDistance(to index: UInt64) throws(StartError) {
        guard index > lastIndex, index - lastIndex > Self.largestGap else { return }
        throw StartError(
            "the database has applied entries up to index \(index), but the write-ahead log \(log.path) ends at "
                + "\(lastIndex): they do not belong together")
    }

    /// The record at the start of every segment: the ids of the log's member and cluster.
    static func metadata(memberID: UInt64, clusterID: UInt64) -> [UInt8] {
        var writer = WireWriter()
        writer.alwaysVarint(1, memberID)
        writer.alwaysVarint(2, clusterID)
        return writer.bytes
    }

    private static func ids(in metadata: [UInt8]) throws -> (member: UInt64, cluster: UInt64) {
        try metadata.withUnsafeBytes { bytes in
            var ids: (member: UInt64, cluster: UInt64) = (0, 0)
            var reader = WireReader(bytes)
            while let tag = try reader.next() {
                switch tag.field {
                case 1: ids.member = try reader.varint(tag)
                case 2: ids.cluster = try reader.varint(tag)
                default: try reader.skip(tag)
                }
            }
            guard ids.member != 0 else { throw StartError("the log's metadata names no member") }
            return ids
        }
    }

    /// Finishes the installation of a leader's snapshot that a crash has interrupted. The log has already recorded the
    /// snapshot as this member's state, but the database that came with it is still next to the old one.
    mutating func takeSentDatabase(_ stateMachine: StateMachineFiles, backend: inout Backend) throws(StartError) {
        let index = snapshot.metadata.index
        guard index > backend.consistentIndex else { return }
        guard stateMachine.hasSentDatabase(index: index) else {
            throw StartError(
                "failed to find database snapshot file (snap: snapshot file doesn't exist): the database \(backend.path)"
                    + " (consistent index \(backend.consistentIndex)) is older than the snapshot (index \(index)), so it"
                    + " does not belong to this log", isDatabaseCorrupt: true)
        }
        backend.close()
        backend = try explaining("cannot recover from the snapshot at index \(index)") {
            try stateMachine.takeSentDatabase(index: index)
        }
        notes.append("finished the interrupted installation of the leader's snapshot at index \(index)")
    }

    /// Counts what the database has applied as committed. The log's commit index is not synchronised, so a power loss may take it
    /// back, and the member would wait for the votes of members that it has removed. An entry of another term than the
    /// database names may not be the applied one, and is left to the leader.
    mutating func commitApplied(_ backend: Backend) throws(StartError) {
        let applied = backend.consistentIndex
        guard applied > hardState.commit, term(at: applied) == backend.term else { return }
        if backend.term > hardState.term { (hardState.term, hardState.vote) = (backend.term, 0) }
        hardState.commit = applied
        try explaining("cannot continue the write-ahead log") { try append([]) }
    }

    /// Refuses a log from which no member can continue.
    func checkLog() throws(StartError) {
        guard snapshot.isEmpty || snapshot.metadata.confState.isWhole else {
            throw StartError(
                "the snapshot at index \(snapshot.metadata.index) has no usable list of members "
                    + "(\(snapshot.metadata.confState)); \(Cluster.replacementAdvice)")
        }
        guard hardState.commit <= lastIndex else {
            throw StartError(
                "the write-ahead log \(log.path) ends at index \(lastIndex), but says that entries up to "
                    + "\(hardState.commit) are committed; \(Cluster.replacementAdvice)")
        }
        // No checksum covers a record's type. A hard state that is read as an entry has its vote as the term.
        let terms = 1...max(1, hardState.term)
        if let odd = entries.first(where: { $0.type != .normal && $0.data.isEmpty && !terms.contains($0.term) }) {
            throw StartError(
                "the write-ahead log \(log.path) has a damaged entry at index \(odd.index); \(Cluster.replacementAdvice)"
            )
        }
        guard max(lastIndex, hardState.term) <= Self.largestNumber else {
            throw StartError(
                "the write-ahead log \(log.path) has an impossibly large index or term; \(Cluster.replacementAdvice)"
            )
        }
    }

    /// No cluster gets near this index or term. Beyond it, the numbers could overflow.
    private static let largestNumber = UInt64.max >> 1
}
