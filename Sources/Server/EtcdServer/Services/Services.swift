import EtcdAPI
import EtcdConfiguration
import EtcdCoordination
import EtcdMVCC
import EtcdRPC
import EtcdWatch
import Logging
import NIOPosix

/// The gRPC services of a member, and the table of all their methods before any guard.
///
/// This folder contains one file for each service, whose `methods` name the handler of each path. Begin with
/// ``KeyValueService``: it reads from the published view of the store, and sends writes to the log through
/// ``RequestBatcher``.
struct Services {
    /// The parts of the member that the services use.
    struct Needs {
        var batchers: RequestBatchers
        var member: MemberThread
        var status: MemberStatus
        var publisher: StorePublisher
        var large: LargeReads
        var prefetchers: JobQueue
        var hashes: HashStore
        var watch: WatchThread
        var passwords: PasswordPool
        var releases: PeerReleases
        var backup: ContinuousBackup?
        var configuration: MemberConfiguration
        var logger: Logger
        var observation: Observation
        var audit: AuditTrail?
    }

    /// What gRPC's health service says about the server.
    let notice: ServingNotice
    let waiting: WaitingCalls
    /// The methods by path. If several services have a path, the first of them serves it.
    let methods: [String: Method]

    init(_ needs: Needs) {
        let health = HealthService()
        notice = ServingNotice(
            health, saysDefragmentation: needs.configuration.features.isOn("StopGRPCServiceOnDefrag"),
            logger: needs.logger)
        let policy = needs.large.memory.account.policy
        let requestLimit = needs.configuration.maxRequestBytes
        let keyValues = KeyValueService(
            batchers: needs.batchers, member: needs.member, status: needs.status, publisher: needs.publisher,
            large: needs.large, prefetchers: needs.prefetchers,
            limits: .init(requestBytes: requestLimit, txnOperations: needs.configuration.maxTxnOperations),
            reads: needs.observation.reads)
        let leases = LeaseService(
            batchers: needs.batchers, member: needs.member, status: needs.status, large: needs.large,
            requestLimit: requestLimit, electionMilliseconds: Int64(needs.configuration.electionMilliseconds))
        let maintenance = MaintenanceService(
            batchers: needs.batchers, member: needs.member, status: needs.status,
            hashes: needs.hashes, quota: needs.configuration.quotaBackendBytes, requestLimit: requestLimit,
            metrics: needs.observation.metrics, notice: notice, policy: policy)
        waiting = WaitingCalls(policy: policy) { [authority = needs.batchers.authority] in authority.isEnabled }
        let sampler = ActivitySampler(authority: needs.batchers.authority, policy: policy)
        let inspection = InspectionService(
            batchers: needs.batchers, large: needs.large, sampler: sampler, backup: needs.backup)
        let tables = [
            health.methods,
            sampler.counting(keyValues.methods),
            leases.methods,
            maintenance.methods,
            WatchService(
                watch: needs.watch, publisher: needs.publisher, authority: needs.batchers.authority,
                audit: needs.audit, memory: needs.large.memory
            ).methods,
            ClusterService(batchers: needs.batchers, member: needs.member).methods,
            AuthService(
                batchers: needs.batchers, status: needs.status, passwords: needs.passwords, releases: needs.releases,
                requestLimit: requestLimit
            ).methods,
            DowngradeService(member: needs.member).methods,
            LockService(waiting: waiting).methods,
            ElectionService(waiting: waiting).methods,
        ]
        let served = tables.reduce(into: [:]) { all, table in all.merge(table) { first, _ in first } }
        methods = served.merging(ReflectionService(of: served.keys).methods) { first, _ in first }
            .merging(inspection.methods) { first, _ in first }
    }
}
