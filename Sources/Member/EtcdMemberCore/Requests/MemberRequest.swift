import EtcdAPI
import EtcdApplier
import EtcdAuth
import EtcdAutopilot
import EtcdBackend
import EtcdConsensus
import EtcdDataDirectory
import EtcdMembership
import EtcdRepair
import EtcdStoreV2

/// The requests to a ``MemberLoop`` which need the state machine. Raft's owner takes the others, as `ConsensusRequest`s.
///
/// A request carries its reply. The loop decides what the reply gets and hands the call to its owner in
/// ``MemberLoop/Orders/replies``. Replies see only values, so the requester can encode and send, but not reach into the
/// loop.
package enum MemberRequest: Sendable {
    /// Called once, by the loop's owner.
    package typealias Reply = ConsensusRequest.Reply

    /// The store's file with everything that is applied by now.
    case database(Reply<DatabaseCopy>)
    case defragment(Reply<EtcdError?>)
    /// For the leader's autopilot.
    indirect case condition(ConditionQuery, Reply<MemberCondition>)
    case backup(BackupRequest)

    /// For a client that cannot authenticate. The reply is nil if v2 or v3 auth is enabled.
    case changeMembersAnonymously(MemberChange, Reply<ConsensusRequest.Members?>)
    /// The reply is the encoded response.
    case downgrade(DowngradeAction, Reply<Result<[UInt8], EtcdError>>)

    /// Another member compares its history with this one's. The reply is nil if this one is damaged.
    case reportHistory(HistorySpan, Reply<HistoryReport?>)
    /// Another member asks how this one has applied the contested entries from this index on.
    case precedents(from: UInt64, Reply<Precedents>)
    /// A damaged member asks for a store.
    case offerStore(StoreRequest, Reply<StoreOffer>)

    /// Reads this member's v2 store.
    case readStoreV2(StoreV2Request, Reply<StoreV2Outcome>)
    /// Sends a v2 request, whose id is new, through the log.
    case proposeStoreV2(StoreV2Request, Reply<StoreV2Outcome>)
    /// This reply is called repeatedly.
    case watchStoreV2(StoreV2Request, Reply<StoreV2WatchUpdate>)
    case endWatchStoreV2(UInt64)
    /// The reply is the text of `/v2/stats/store`.
    case statisticsOfStoreV2(Reply<[UInt8]>)
}

/// A member at one moment.
package struct MemberOverview: Sendable {
    package var header: ResponseHeader
    package var cluster: Cluster
    /// The leader's id, or 0.
    package var leader: UInt64
    package var committedIndex: UInt64
    package var appliedIndex: UInt64
    /// As etcd reports it.
    package var storageVersion: ClusterVersion
    package var maximumClusterVersion: ClusterVersion
    package var fileSize: Int
    package var sizeInUse: Int
    package var alarms: [Alarm]
    package var contents: StoreContents
    /// The members whose stores differ from this one's, while no majority shows which is right.
    package var opponents: Set<UInt64>
    /// Whether one of them is no member by this member's log.
    package var hasUnknownOpponent: Bool
    /// The last of the entries that it had acknowledged and has lost, until it has them again.
    package var lostThrough: UInt64?
    /// Whether it has applied an entry of this run, and so serves clients.
    package var isReady: Bool
}

/// The store's file at a commit.
package struct DatabaseCopy: Sendable {
    package var header: ResponseHeader
    package var snapshot: Result<BackendSnapshot, any Error>
    /// Nil for a file from before 3.6, which does not say which version's layout it has.
    package var storageVersion: ClusterVersion?
}

extension MemberLoop {
    /// Takes a request, as ``take(_:)`` takes an event.
    package func take(request: MemberRequest) {
        switch request {
        case .database(let reply): afterNextCommit { [unowned self] in answer(reply, DatabaseCopy(core)) }
        case .defragment(let reply): perform(.defragment(then: LoopAction.replying(reply)))
        case .condition(let query, let reply): perform(.autopilot(.query(query, reply)))
        case .backup(let request): take(backup: request)
        case .changeMembersAnonymously(let change, let reply):
            if core.applier.auth.state.isEnabled || core.applier.keyTree.asksForUsers { return answer(reply, nil) }
            core.requests.append(.call(.changeMembers(change) { reply($0) }))
        case .downgrade(let action, let reply): perform(.downgrade(DowngradeCall(action: action, reply: reply)))
        case .precedents(let index, let reply): answer(reply, core.contests.precedents.since(index))
        case .reportHistory(let span, let reply): report(span, reply)
        case .offerStore(let request, let reply): answer(reply, offerStore(for: request))
        case .readStoreV2(let request, let reply): perform(.storeV2(.read(request, reply)))
        case .proposeStoreV2(let request, let reply):
            perform(.storeV2(.propose(request, refusal: refusesRequests, reply)))
        case .watchStoreV2(let request, let reply): perform(.storeV2(.watch(request, reply)))
        case .endWatchStoreV2(let id): perform(.storeV2(.endWatch(id)))
        case .statisticsOfStoreV2(let reply): answer(reply, KeysText.statistics(core.applier.keyTree))
        }
    }

    /// The member now. Its owner shows this to other threads after each turn, so that no question about it waits for the store.
    package var overview: MemberOverview { MemberOverview(core, isReady: integrity.isReady) }

    /// Orders `reply` to be called with `value`.
    func answer<Value>(_ reply: @escaping MemberRequest.Reply<Value>, _ value: Value) {
        perform(.reply { reply(value) })
    }
}

extension MemberOverview {
    fileprivate init(_ core: MemberCore, isReady: Bool) {
        let (applier, header) = (core.applier, core.header)
        self.init(
            header: header, cluster: applier.cluster, leader: core.leader, committedIndex: core.committedIndex,
            appliedIndex: core.appliedIndex, storageVersion: applier.toldStorageVersion,
            maximumClusterVersion: core.settings.maximumClusterVersion,
            fileSize: applier.backend.fileSize, sizeInUse: applier.backend.sizeInUse, alarms: applier.raisedAlarms,
            contents: core.contents, opponents: core.history.record.opponents,
            hasUnknownOpponent: core.history.record.opponents.contains { core.applier.cluster.members[$0] == nil },
            lostThrough: core.lostThrough, isReady: isReady)
    }
}

extension DatabaseCopy {
    fileprivate init(_ core: MemberCore) {
        self.init(
            header: core.header, snapshot: Result { try core.applier.backend.snapshot() },
            storageVersion: core.applier.storageVersion)
    }
}
