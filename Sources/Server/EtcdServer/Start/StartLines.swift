import EtcdBolt
import EtcdConfiguration
import EtcdMemberCore
import EtcdMembership
import Logging

/// Logs the settings of a starting member under the names that etcd gives them, because people and programs look for
/// those.
enum StartLines {
    static func write(_ configuration: MemberConfiguration, _ opened: OpenedMember, to logger: Logger) {
        var fields = cluster(configuration, opened)
        fields.merge(limits(configuration)) { $1 }
        logger.info("starting an etcd server", metadata: fields)
        if !opened.isNew { writeRecovery(opened, to: logger) }
        let threshold = configuration.bootstrapDefragmentationMegabytes << 20
        if threshold > 0 && !opened.directory.isDefragmented {
            let backend = opened.core.applier.backend
            logger.info(
                "Skipping defragmentation",
                metadata: [
                    "current-db-size-bytes": .stringConvertible(backend.fileSize),
                    "current-db-size-in-use-bytes": .stringConvertible(backend.sizeInUse),
                    "bootstrap-defrag-threshold-bytes": .stringConvertible(threshold),
                ])
        }
    }

    /// What was found in the data directory. Repairs have lines of their own.
    private static func writeRecovery(_ opened: OpenedMember, to logger: Logger) {
        let (applier, state) = (opened.core.applier, opened.directory.hardState)
        logger.info(
            "recovered v3 backend",
            metadata: [
                "path": .string(opened.paths.database),
                "backend-size-bytes": .stringConvertible(applier.backend.fileSize),
                "backend-size-in-use-bytes": .stringConvertible(applier.backend.sizeInUse),
                "consistent-index": .stringConvertible(applier.backend.consistentIndex),
                "current-rev": .stringConvertible(applier.store.currentRevision),
                "compact-rev": .stringConvertible(applier.store.compactedRevision),
                "keys": .stringConvertible(applier.store.keyCount),
            ])
        if let origin = applier.backend.database.checksumOrigin, origin != .stored {
            logger.log(
                level: origin == .corrupt ? .warning : .info, "made new checksums for the backend",
                metadata: ["path": .string(opened.paths.checksums), "previous-checksums": .string("\(origin)")])
        }
        let applied = min(applier.backend.consistentIndex, state.commit)
        logger.info(
            "restarting local member",
            metadata: [
                "local-member-id": .string(Identity.text(opened.memberID)),
                "cluster-id": .string(Identity.text(opened.clusterID)), "wal-dir": .string(opened.paths.wal),
                "snapshot-index": .stringConvertible(opened.core.snapshotIndex),
                "commit-index": .stringConvertible(state.commit), "term": .stringConvertible(state.term),
                "last-index": .stringConvertible(opened.log.lastIndex),
                "entries-to-apply": .stringConvertible(state.commit - applied),
            ])
    }

    private static func cluster(_ configuration: MemberConfiguration, _ opened: OpenedMember) -> Logger.Metadata {
        [
            "etcd-version": .string(EtcdVersion.server), "name": .string(configuration.name),
            "data-dir": .string(configuration.dataDirectory), "wal-dir": .string(configuration.walDirectory),
            "local-member-id": .string(Identity.text(opened.memberID)),
            "cluster-id": .string(Identity.text(opened.clusterID)),
            "member-initialized": .stringConvertible(!opened.isNew),
            "force-new-cluster": .stringConvertible(configuration.forcesNewCluster),
            "initial-cluster": .string(configuration.initialClusterText),
            "initial-cluster-state": .string(
                opened.isNew ? configuration.initialClusterState.rawValue : "restarted"),
            "initial-cluster-token": .string(configuration.initialClusterToken),
            "initial-advertise-peer-urls": list(configuration.initialAdvertisePeerURLs),
            "advertise-client-urls": list(configuration.advertiseClientURLs),
            "listen-peer-urls": list(configuration.listenPeerURLs.map(\.text)),
            "listen-client-urls": list(configuration.listenClientURLs.map(\.text)),
            "listen-metrics-urls": list(configuration.monitoring.listenURLs.map(\.text)),
        ]
    }

    private static func limits(_ configuration: MemberConfiguration) -> Logger.Metadata {
        [
            "heartbeat-interval": duration(configuration.heartbeatMilliseconds),
            "election-timeout": duration(configuration.electionMilliseconds),
            "initial-election-tick-advance": .stringConvertible(configuration.advancesFirstElection),
            "pre-vote": .stringConvertible(configuration.preVote),
            "snapshot-count": .stringConvertible(configuration.snapshotCount),
            "snapshot-catchup-entries": .stringConvertible(configuration.snapshotCatchUpEntries),
            "max-wals": .stringConvertible(configuration.maxWALs),
            "max-snapshots": .stringConvertible(configuration.maxSnapshots),
            "quota-backend-bytes": .stringConvertible(configuration.quotaBackendBytes),
            "memory-budget-bytes": .stringConvertible(configuration.memoryBudget.bytes),
            "max-request-bytes": .stringConvertible(configuration.maxRequestBytes),
            "max-learners": .stringConvertible(configuration.maximumLearners),
            // The stage that etcd 3.6 and later enforce, whatever the flag says.
            "v2-deprecation": .string("write-only"),
        ]
    }

    /// Milliseconds as Go prints them: `100ms`, `1s`, `1.5s`.
    private static func duration(_ milliseconds: Int) -> Logger.MetadataValue {
        guard milliseconds >= 1000 else { return .string("\(milliseconds)ms") }
        let seconds = Double(milliseconds) / 1000
        return .string(seconds == seconds.rounded() ? "\(Int(seconds))s" : "\(seconds)s")
    }

    private static func list(_ texts: [String]) -> Logger.MetadataValue { .array(texts.map { .string($0) }) }
}
