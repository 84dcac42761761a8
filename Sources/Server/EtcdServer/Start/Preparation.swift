import EtcdBackup
import EtcdConfiguration
import EtcdMemberCore
import EtcdPeerTransport
import EtcdSnapshotTransfer
import Logging

/// What a start reads before it touches the data directory, so that a wrong certificate or key leaves nothing behind.
struct Preparation {
    let tls: MemberTLS
    let tokens: TokenProviders
    let observation: Observation
    let audit: AuditTrail?
    let openBackup: (@Sendable () throws -> BackupArchive)?

    init(_ configuration: MemberConfiguration, _ events: MemberSupervisor.Events, logger: Logger) throws {
        tls = try MemberTLS(configuration, logger: logger)
        tokens = try TokenProviders(configuration.auth, logger: logger)
        observation = Observation(configuration, logger: logger)
        audit = try AuditTrail.open(configuration.audit, metrics: observation.metrics.audit, logger: logger)
        openBackup = try ContinuousBackup.opener(configuration, events.openBackup)
    }

    /// The authority, to which the store publishes its users and roles from now on.
    func authority(
        _ configuration: MemberConfiguration, _ opened: OpenedMember, status: MemberStatus, watch: WatchThread,
        logger: Logger
    ) -> Authority {
        // Weak, since the watchers' metrics refer to the permissions: a repaired member must not keep its old store.
        let authority = Authority(
            provider: tokens.provider, trustsCertificates: configuration.clientTLS.requiresClientCertificate,
            status: status, log: AuthLog(logger) { [weak watch] in watch?.send(.access($0)) })
        opened.core.applier.auth.publish(through: authority.publisher)
        observation.metrics.show(authority.publisher)
        return authority
    }

    func peerSettings(
        _ configuration: MemberConfiguration, _ opened: OpenedMember, _ compression: ChunkCompression?, logger: Logger
    ) -> PeerTransport.Settings {
        PeerTransport.Settings(
            memberID: opened.memberID, clusterID: opened.clusterID, serverVersion: EtcdVersion.server,
            advertisedPeerURLs: configuration.initialAdvertisePeerURLs,
            electionMilliseconds: Int64(configuration.electionMilliseconds), snapshots: opened.snapshots,
            logger: logger, dialler: tls.dialler, metrics: observation.metrics
        ).following(configuration, compression: compression)
    }
}
