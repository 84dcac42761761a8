import EtcdAPI
import EtcdApplier
import EtcdConfiguration
import EtcdConsensus
import EtcdMembership
import EtcdStoreV2

/// The log position in the headers of a v2 response.
package struct StoreV2Position: Sendable {
    package var committedIndex: UInt64 = 0
    package var term: UInt64 = 0

    /// The position for a request that is refused before it reaches the log.
    package init() {}

    fileprivate init(_ raft: RaftView) {
        committedIndex = raft.committedIndex
        term = raft.term
    }
}

/// The outcome of a v2 request.
package struct StoreV2Outcome: Sendable {
    package var result: Result<StoreV2Event, StoreV2Error>
    package var position: StoreV2Position
}

/// An update for a client that watches the v2 store.
package enum StoreV2WatchUpdate: Sendable {
    case refused(StoreV2Error)
    /// Comes before any change. `id` ends the watch; it is nil if the history has the one change that follows.
    case began(id: UInt64?, storeIndex: UInt64, StoreV2Position)
    case changed(StoreV2Change)
    /// The member stops.
    case ended
}

extension StoreV2Error {
    /// The v2 API's form of an error that occurred on the way through the log.
    package init(_ error: EtcdError) {
        self.init(.raftInternal, error.message)
    }

    /// etcd's error for an anonymous request while v2 auth is enabled.
    package static let needsV2User = StoreV2Error(.unauthorized, "Insufficient credentials")
    /// The error while the auth of the v3 API is enabled. `etcdctl doctor` knows it by the name of the flag.
    fileprivate static let needsV3User = StoreV2Error(
        .unauthorized,
        "auth is enabled, and v2 requests have no user: use the v3 API, or start the members with --v2-allow-anonymous")
}

/// The clients of the v2 API that wait: for the other members' versions, or for changes.
struct StoreV2Requests {
    typealias Reply = MemberRequest.Reply<StoreV2Outcome>

    enum Input {
        case read(StoreV2Request, Reply)
        /// `refusal` says why requests for the log are refused now.
        case propose(StoreV2Request, refusal: EtcdError?, Reply)
        case applied(Applier.Reply, Reply)
        /// A member has said whether it reads v2 entries, or has failed to.
        case heard(from: UInt64, Errand.Outcome)
        case watch(StoreV2Request, MemberRequest.Reply<StoreV2WatchUpdate>)
        case endWatch(UInt64)
    }

    /// Watches that may wait at once; each holds a connection too.
    private static let watchLimit = 100_000

    private let settings: V2Settings
    private var readers = StoreV2Readers()
    /// In the order in which they came.
    private var held: [(request: StoreV2Request, reply: Reply)] = []
    private var watchers: [UInt64: MemberRequest.Reply<StoreV2WatchUpdate>] = [:]

    init(_ settings: V2Settings) {
        self.settings = settings
    }

    /// Requests for the log that are not proposed yet.
    var count: Int { held.count }

    mutating func take(_ input: Input, _ context: inout LoopContext) {
        let tree = context.applier.keyTree
        switch input {
        case .read(let request, let reply):
            if let denial = denial(by: context.applier) { return context.conclude(reply, .failure(denial)) }
            context.conclude(
                reply, Result { () throws(StoreV2Error) in try tree.get(request.path, recursive: request.recursive) })
        case .propose(let request, let refusal, let reply):
            if let denial = denial(by: context.applier) { return context.conclude(reply, .failure(denial)) }
            if let refusal { return context.conclude(reply, .failure(StoreV2Error(refusal))) }
            askReaders(isNeeded: true, &context)
            held.append((request, reply))
            releaseHeld(&context)
        case .applied(.storeV2(let result), let reply): context.conclude(reply, result)
        case .applied(.failure(let error), let reply): context.conclude(reply, .failure(StoreV2Error(error)))
        case .applied(.message, let reply), .applied(.chunked, let reply), .applied(.whenCompacted, let reply):
            context.conclude(reply, .failure(StoreV2Error(EtcdError.answerOfAnotherKind)))
        case .heard(let id, let outcome):
            let reads: Bool? = if case .readsStoreV2(let answer) = outcome { answer } else { nil }
            readers.note(id, reads: reads)
            releaseHeld(&context)
        case .watch(let request, let reply): watch(request, reply, &context)
        case .endWatch(let id):
            tree.removeWatcher(id)
            watchers[id] = nil
        }
    }

    /// Why nobody may use the keys now, or nil. A v2 request has no user here, so auth of either API refuses all of them.
    private func denial(by applier: Applier) -> StoreV2Error? {
        if applier.keyTree.asksForUsers { return .needsV2User }
        return applier.auth.state.isEnabled && !settings.allowsAnonymous ? .needsV3User : nil
    }

    // MARK: Writes

    private mutating func releaseHeld(_ context: inout LoopContext) {
        guard !held.isEmpty, !readers.isWaiting else { return }
        let refusal = readers.refusal(beside: context.otherMembers)
        for (request, reply) in exchange(&held, with: []) {
            if let refusal {
                context.conclude(reply, .failure(refusal))
            } else {
                context.add(.propose(request.encoded, id: request.id) { .storeV2(.applied($0, reply)) })
            }
        }
    }

    private mutating func askReaders(isNeeded: Bool, _ context: inout LoopContext) {
        // While requests wait, no further query begins that they would wait for.
        guard held.isEmpty else { return }
        for other in context.otherMembers {
            let since = context.peerActiveSince(other.id)
            guard readers.asks(other.id, connectedSince: since, isNeeded: isNeeded, now: context.now) else { continue }
            context.add(
                .ask(other, .readsStoreV2, timeout: StoreV2Readers.timeout) { .storeV2(.heard(from: other.id, $0)) })
        }
    }

    // MARK: Duties

    /// A heartbeat interval has passed.
    mutating func tick(_ context: inout LoopContext) {
        guard settings.isEnabled else { return }
        releaseHeld(&context)
        askReaders(isNeeded: false, &context)
    }

    /// On the leader, expires the keys whose TTL is over.
    mutating func expireKeys(timeOfDay: () -> Int64, _ context: inout LoopContext) {
        guard context.isLeader, context.applier.keyTree.hasExpiringNodes else { return }
        askReaders(isNeeded: true, &context)
        guard !readers.isWaiting, readers.refusal(beside: context.otherMembers) == nil else { return }
        // All members delete the keys that have expired by the leader's time. If this is dropped, the next call repeats it.
        var request = StoreV2Request(.sync)
        (request.id, request.time) = (context.nextRequestID(), timeOfDay())
        context.add(.tellRaft(.proposeAsLeader(request.encoded, term: context.raft.term)))
    }

    /// Takes the results of a turn.
    mutating func follow(_ membership: [Cluster.Effect], _ context: inout LoopContext) {
        for case .removed(let id) in membership { readers.forget(id) }
        guard !watchers.isEmpty else { return }
        // A watch from before auth was enabled must see no later change.
        if denial(by: context.applier) != nil { endWatches(&context) }
        notifyWatchers(&context)
    }

    /// The member stops.
    mutating func end(_ context: inout LoopContext) {
        for (_, reply) in held { context.conclude(reply, .failure(StoreV2Error(EtcdError.stopped))) }
        held = []
        endWatches(&context)
    }

    // MARK: Watches

    private mutating func endWatches(_ context: inout LoopContext) {
        for (_, reply) in watchers.sorted(by: { $0.key < $1.key }) { context.answer(reply, .ended) }
        watchers = [:]
    }

    private mutating func watch(
        _ request: StoreV2Request, _ reply: @escaping MemberRequest.Reply<StoreV2WatchUpdate>,
        _ context: inout LoopContext
    ) {
        let (tree, position) = (context.applier.keyTree, StoreV2Position(context.raft))
        do throws(StoreV2Error) {
            guard watchers.count < Self.watchLimit else { throw StoreV2Error(EtcdError.tooManyRequests) }
            if let denial = denial(by: context.applier) { throw denial }
            switch try tree.watch(
                request.path, recursive: request.recursive, stream: request.stream, since: request.since)
            {
            case .event(let event):
                context.answer(reply, .began(id: nil, storeIndex: tree.index, position))
                context.answer(reply, .changed(StoreV2Change(event)))
            case .waits(let id):
                watchers[id] = reply
                context.answer(reply, .began(id: id, storeIndex: tree.index, position))
            }
        } catch {
            context.answer(reply, .refused(error))
        }
    }

    private mutating func notifyWatchers(_ context: inout LoopContext) {
        let tree = context.applier.keyTree
        // Notifications of one event come one after the other.
        var last: StoreV2Change?
        for notification in tree.takeNotifications() {
            if last?.event.index != notification.event.index { last = StoreV2Change(notification.event) }
            guard let change = last, let reply = watchers[notification.watcher] else { continue }
            context.answer(reply, .changed(change))
            if !tree.hasWatcher(notification.watcher) { watchers[notification.watcher] = nil }
        }
    }
}

extension LoopContext {
    fileprivate mutating func conclude(
        _ reply: @escaping StoreV2Requests.Reply, _ result: Result<StoreV2Event, StoreV2Error>
    ) {
        answer(reply, StoreV2Outcome(result: result, position: StoreV2Position(raft)))
    }
}
