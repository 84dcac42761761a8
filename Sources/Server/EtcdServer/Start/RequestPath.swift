import EtcdConfiguration
import EtcdDataDirectory
import EtcdMVCC
import EtcdMemberCore
import EtcdMetrics
import EtcdRPC
import EtcdThreads
import Logging
import NIOCore
import NIOPosix

/// What lies between clients' connections and the member's thread, for gRPC and HTTP alike.
struct RequestPath {
    let large: LargeReads
    let batchers: RequestBatchers
    let storeV2: StoreV2Observation?
    let http: HTTPService
    let leaders = LeaderRequirement()
    let disputes: DisputeRestriction
    private let settings: Server.Configuration
    private let prepared: Preparation
    private let authority: Authority
    private let status: MemberStatus
    private let group: MultiThreadedEventLoopGroup

    init(
        _ configuration: MemberConfiguration, _ opened: OpenedMember, _ prepared: Preparation, _ authority: Authority,
        member: MemberThread, status: MemberStatus, pools: ThreadPools, group: MultiThreadedEventLoopGroup,
        ownsProcess: Bool, logger: Logger
    ) {
        let metrics = prepared.observation.metrics
        var settings = Server.Configuration(configuration, ledger: metrics.load)
        settings.user = { authority.number(ofUserOf: $0) }
        opened.core.replyBytesLimit = configuration.memoryBudget[.responses]
        let large = LargeReads(
            readers: pools.readers, diskReaders: pools.diskReaders, memory: settings.responseMemory,
            publisher: opened.core.applier.store.publisher, quota: Int(configuration.quotaBackendBytes))
        batchers = RequestBatchers(
            Array(group.makeIterator()), authority: authority,
            needs: RequestBatchers.Needs(
                member: member, status: status, stages: metrics.stages, slow: prepared.observation.slow, large: large))
        storeV2 = configuration.v2.isEnabled ? StoreV2Observation(metrics.storeV2) : nil
        http = HTTPService(
            batchers: batchers, member: member, status: status, metrics: metrics, settings: configuration.http,
            auth: authority.publisher,
            v2: storeV2.map {
                StoreV2Service(
                    configuration, member: member, status: status, large: large, requests: settings.requestMemory,
                    metrics: metrics.storeV2, observation: $0, logger: logger)
            },
            audit: prepared.audit, bodyLimit: settings.maximumHTTPBody,
            requestTimeout: .milliseconds(opened.core.settings.requestTimeout), ownsProcess: ownsProcess,
            paths: opened.paths, logger: logger)
        disputes = DisputeRestriction(status: status)
        self.large = large
        self.settings = settings
        self.prepared = prepared
        self.authority = authority
        self.status = status
        self.group = group
    }

    /// The server that passes each call of `services` through the guards.
    func server(for services: Services, logger: Logger) -> Server {
        let guards = CallGuards(
            leaders: leaders, learners: LearnerRestriction(status: status), disputes: disputes,
            auth: AuthGuard(batchers: batchers), audit: prepared.audit)
        return Server(
            group: group, configuration: settings, methods: guards.guarding(services.methods),
            observer: CallObservation.observer(
                prepared.observation, audit: prepared.audit.map { ($0, authority) }, logger),
            readBatchEnded: { [batchers] in batchers[$0].flush() })
    }
}
