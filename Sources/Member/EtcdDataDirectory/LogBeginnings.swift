import EtcdBackend
import EtcdConfiguration
import EtcdDisk
import EtcdMembership
import EtcdRaftMessages
import EtcdWriteAheadLog

/// How a new member's log begins, and how an old log continues when its cluster or its own last entries are lost.
extension RestoredLog {
    /// A new log, with the entries that add the members of the initial cluster: every member writes the same ones.
    static func create(
        _ configuration: MemberConfiguration, _ paths: MemberPaths, disk: any Disk, options: WriteAheadLog.Options
    ) throws(StartError) -> RestoredLog {
        let initial = try explaining("") { try configuration.initialCluster() }
        let members = initial.members(token: configuration.initialClusterToken)
        guard let own = members.first(where: { $0.name == configuration.name }) else {
            throw StartError("the initial cluster does not name the member \(configuration.name)")
        }
        let clusterID = Identity.cluster(memberIDs: members.map(\.id))
        let term: UInt64 = 1
        let entries = members.sorted { $0.id < $1.id }.enumerated().map { position, member in
            let change = ConfigurationChange(nodeID: member.id, context: MemberJSON.encode(member))
            return Entry(
                term: term, index: UInt64(position + 1), type: .configurationChange, data: change.encoded())
        }
        let hardState = HardState(term: term, commit: UInt64(entries.count))
        return try create(
            memberID: own.id, clusterID: clusterID, entries: entries, hardState: hardState, peers: members, paths,
            disk: disk, options: options)
    }

    /// A new log without entries: its member gets everything from the cluster that it joins.
    static func join(
        _ cluster: RunningCluster, as own: Member, _ paths: MemberPaths, disk: any Disk,
        options: WriteAheadLog.Options
    ) throws(StartError) -> RestoredLog {
        try create(
            memberID: own.id, clusterID: cluster.id, entries: [], hardState: HardState(), peers: cluster.members, paths,
            disk: disk, options: options)
    }

    private static func create(
        memberID: UInt64, clusterID: UInt64, entries: [Entry], hardState: HardState, peers: [Member],
        _ paths: MemberPaths, disk: any Disk, options: WriteAheadLog.Options
    ) throws(StartError) -> RestoredLog {
        let log = try explaining("cannot create the write-ahead log \(paths.wal)") {
            try WriteAheadLog.create(
                disk: disk, directory: paths.wal, metadata: metadata(memberID: memberID, clusterID: clusterID),
                entries: entries, hardState: hardState, options: options)
        }
        return RestoredLog(
            log: log, snapshot: Snapshot(), hardState: hardState, entries: entries, memberID: memberID,
            clusterID: clusterID, firstPeers: peers)
    }

    /// A removed id is never taken again, so a cluster that is forced from such a member would have none that works.
    func refuseToForceIfRemoved(_ backend: Backend) throws(StartError) {
        let committed = max(hardState.commit, backend.consistentIndex)
        let stored = try explaining("cannot read \(backend.path)") { try backend.all(.membersRemoved) }
        let isRemoved =
            stored.contains { $0.key == Array(Identity.text(memberID).utf8) }
            || entries.contains { entry in
                // The database knows whether an entry that it has applied was refused.
                guard entry.type == .configurationChange, entry.index > backend.consistentIndex,
                    entry.index <= committed, let change = try? ConfigurationChange(decoding: entry.data)
                else { return false }
                return change.type == .removeNode && change.nodeID == memberID
                    && Self.members(after: snapshot, entries.filter { $0.index < entry.index }).voters != [memberID]
            }
        guard isRemoved else { return }
        throw StartError(
            "cannot force a new cluster: member \(Identity.text(memberID)) was removed from its cluster; force it from "
                + "another member, or restore \(backend.path) with `etcdutl snapshot restore --skip-hash-check`")
    }

    /// Makes this member the only one of its cluster, as `--force-new-cluster` asks: what is not committed is dropped,
    /// and entries that remove the others (and add or promote this one, should it not vote) are appended as committed.
    ///
    /// The log of a member that was killed may lack its cluster's last commit index. But its database has applied
    /// entries up to `applied`, so these are committed. New entries must come after them, because the
    /// database would skip any others as already applied.
    mutating func forceNewCluster(applied: UInt64) throws(StartError) {
        hardState.commit = min(max(hardState.commit, applied, snapshot.metadata.index), lastIndex)
        // The only voter acknowledges what is on its disk, before it has written the commit index.
        while hardState.commit < lastIndex,
            Self.members(after: snapshot, entries.filter { $0.index <= hardState.commit }).voters == [memberID]
        {
            let change = entries.first { $0.index > hardState.commit && $0.type == .configurationChange }
            hardState.commit = change?.index ?? lastIndex
        }
        if let first = entries.firstIndex(where: { $0.index > hardState.commit }) {
            notes.append(
                "discarding uncommitted entries from index \(entries[first].index) on: the log has committed up to "
                    + "\(hardState.commit)")
            entries.removeSubrange(first...)
        }
        let ids = members.voters.union(members.learners)
        var changes =
            ids.contains(memberID)
            ? [] : [ConfigurationChange(nodeID: memberID, context: MemberJSON.encode(unlistedSelf))]
        if members.learners.contains(memberID) {
            changes = [ConfigurationChange(nodeID: memberID, context: MemberJSON.promotion(of: memberID))]
        }
        // Raft must never be without a voter, so the others are removed only after this one is added or promoted.
        changes += ids.subtracting([memberID]).sorted().map { ConfigurationChange(type: .removeNode, nodeID: $0) }
        let added = changes.enumerated().map { position, change in
            Entry(
                term: hardState.term, index: hardState.commit + UInt64(position) + 1, type: .configurationChange,
                data: change.encoded())
        }
        hardState.commit += UInt64(added.count)
        try explaining("cannot force a new cluster") { try append(added) }
        notes.append(
            "forcing a new cluster of this member alone: \(ids.subtracting([memberID]).count) others are removed")
    }

    /// This member where nothing lists it, with etcd's default URL. If it has others, they must be set with `MemberUpdate`.
    private var unlistedSelf: Member { Member(id: memberID, peerURLs: ["http://localhost:2380"]) }

    /// Lets the log begin at the database's state if it lacks entries that the database has applied, and no other member can
    /// send them. An etcd that lost its last writes to the log leaves such a directory. Otherwise the database would skip
    /// the next entries as already applied. The missing ones are not made up, because a new member would get those in place of the
    /// keys: it gets a snapshot.
    mutating func coverApplied(_ backend: Backend, _ snapshots: SnapshotDirectory, isForced: Bool) throws(StartError) {
        let applied = backend.consistentIndex
        // An entry of an earlier term than the applied one was replaced in the part that is lost.
        if let logged = term(at: applied), applied <= hardState.commit || logged >= backend.term { return }
        // Only the log says who votes. The database may be a copy from a drill, in which this member was alone.
        guard isForced || members.voters == [memberID] else { return }
        let gap = "the write-ahead log \(log.path) lacks entries that the database has applied, up to index \(applied)"
        let stored = try explaining("cannot read \(backend.path)") {
            // `etcdctl backup` of 3.4 takes all members out of the database, and shortens the log.
            try isForced && backend.all(.members).isEmpty
                ? Cluster(id: clusterID, members: [unlistedSelf])
                : Cluster(id: clusterID, storedIn: backend, voter: memberID)
        }
        guard isForced || Array(stored.members.keys) == [memberID] else {
            throw StartError(
                "\(gap), and the database lists other members: if they are gone, start with --force-new-cluster; "
                    + "otherwise \(Cluster.replacementAdvice)")
        }
        try beginAtDatabase(
            backend, with: stored, term: max(backend.term, hardState.term, term(at: lastIndex) ?? 0), snapshots)
        notes.append("\(gap): continuing from a snapshot of the database; v2 keys that they wrote are lost")
    }
}
