import EtcdAPI
import EtcdApplier
import EtcdMembership
import EtcdStoreV2

/// The log position in the headers of a v2 response.
package struct LogPosition: Sendable {
    package var committedIndex: UInt64 = 0
    package var term: UInt64 = 0

    /// The position for a request that is refused before it reaches the log.
    package init() {}

    fileprivate init(_ core: MemberCore) {
        committedIndex = core.committedIndex
        term = core.term
    }
}

/// The outcome of a v2 request.
package struct StoreV2Outcome: Sendable {
    package var result: Result<StoreV2Event, StoreV2Error>
    package var position: LogPosition
}

/// An update for a client that watches the v2 store.
package enum StoreV2WatchUpdate: Sendable {
    case refused(StoreV2Error)
    /// Comes before any change. `id` ends the watch; it is nil if the history has the one change that follows.
    case began(id: UInt64?, storeIndex: UInt64, LogPosition)
    case changed(StoreV2Change)
    /// The member stops.
    case ended
}

extension StoreV2Error {
    /// The v2 API's form of an error that occurred on the way through the log.
    package init(_ error: EtcdError) {
        self.init(.raftInternal, error.message)
    }

    /// etcd's error for an anonymous request while auth is enabled.
    fileprivate static let unauthorized = StoreV2Error(.unauthorized, "Insufficient credentials")
}

/// The clients of the v2 API that wait: for the other members' versions, or for changes.
struct StoreV2Requests {
    /// Watches that may wait at once; each holds a connection too.
    fileprivate static let watchLimit = 100_000

    fileprivate let isServed: Bool
    fileprivate var readers = StoreV2Readers()
    /// In the order in which they came.
    fileprivate var held: [(request: StoreV2Request, reply: MemberRequest.Reply<StoreV2Outcome>)] = []
    fileprivate var watchers: [UInt64: MemberRequest.Reply<StoreV2WatchUpdate>] = [:]

    init(isServed: Bool) {
        self.isServed = isServed
    }

    /// Requests for the log that are not proposed yet.
    var count: Int { held.count }
}

// MARK: - Reads and writes

extension MemberLoop {
    func readStoreV2(_ request: StoreV2Request, _ reply: @escaping MemberRequest.Reply<StoreV2Outcome>) {
        let tree = core.applier.keyTree
        if tree.asksForUsers { return conclude(reply, .failure(.unauthorized)) }
        conclude(reply, Result { () throws(StoreV2Error) in try tree.get(request.path, recursive: request.recursive) })
    }

    func proposeStoreV2(_ request: StoreV2Request, _ reply: @escaping MemberRequest.Reply<StoreV2Outcome>) {
        if core.applier.keyTree.asksForUsers { return conclude(reply, .failure(.unauthorized)) }
        if let refusal = refusesRequests { return conclude(reply, .failure(StoreV2Error(refusal))) }
        askReaders(isNeeded: true)
        storeV2.held.append((request, reply))
        releaseHeld()
    }

    private func releaseHeld() {
        guard !storeV2.held.isEmpty, !storeV2.readers.isWaiting else { return }
        let held = storeV2.held
        storeV2.held = []
        if let refusal = storeV2.readers.refusal(beside: otherMembers) {
            for (_, reply) in held { conclude(reply, .failure(refusal)) }
            return
        }
        for (request, reply) in held {
            propose(request.encoded, id: request.id) { [unowned self] outcome in
                switch outcome {
                case .storeV2(let result): conclude(reply, result)
                case .failure(let error): conclude(reply, .failure(StoreV2Error(error)))
                case .message, .whenCompacted: conclude(reply, .failure(StoreV2Error(EtcdError.answerOfAnotherKind)))
                }
            }
        }
    }

    private func conclude(
        _ reply: @escaping MemberRequest.Reply<StoreV2Outcome>, _ result: Result<StoreV2Event, StoreV2Error>
    ) {
        answer(reply, StoreV2Outcome(result: result, position: LogPosition(core)))
    }

    private func askReaders(isNeeded: Bool) {
        // While requests wait, no further query begins that they would wait for.
        guard storeV2.held.isEmpty else { return }
        for other in otherMembers {
            let since = core.peerActiveSince(other.id)
            guard storeV2.readers.asks(other.id, connectedSince: since, isNeeded: isNeeded, now: now) else { continue }
            order(.ask(other, .readsStoreV2, timeout: StoreV2Readers.timeout)) { [unowned self] outcome in
                var reads: Bool?
                if case .readsStoreV2(let answer) = outcome { reads = answer }
                storeV2.readers.note(other.id, reads: reads)
                releaseHeld()
            }
        }
    }

    // MARK: Duties

    /// A heartbeat interval has passed.
    func tickStoreV2() {
        guard storeV2.isServed else { return }
        releaseHeld()
        askReaders(isNeeded: false)
    }

    /// On the leader, expires the v2 keys whose TTL is over.
    func expireStoreV2Keys() {
        guard core.isLeader, core.applier.keyTree.hasExpiringNodes else { return }
        askReaders(isNeeded: true)
        guard !storeV2.readers.isWaiting, storeV2.readers.refusal(beside: otherMembers) == nil else { return }
        core.expireKeys(at: timeOfDay())
    }

    /// Handles a turn's results for the v2 API.
    func followStoreV2(_ output: MemberCore.Output) {
        for case .removed(let id) in output.membership { storeV2.readers.forget(id) }
        if !storeV2.watchers.isEmpty { notifyWatchers() }
    }

    func endStoreV2() {
        for (_, reply) in storeV2.held { conclude(reply, .failure(StoreV2Error(EtcdError.stopped))) }
        for (_, reply) in storeV2.watchers.sorted(by: { $0.key < $1.key }) { answer(reply, .ended) }
        storeV2.held = []
        storeV2.watchers = [:]
    }
}

// MARK: - Watches

extension MemberLoop {
    func watchStoreV2(_ request: StoreV2Request, _ reply: @escaping MemberRequest.Reply<StoreV2WatchUpdate>) {
        let tree = core.applier.keyTree
        do throws(StoreV2Error) {
            guard storeV2.watchers.count < StoreV2Requests.watchLimit else {
                throw StoreV2Error(EtcdError.tooManyRequests)
            }
            if tree.asksForUsers { throw .unauthorized }
            switch try tree.watch(
                request.path, recursive: request.recursive, stream: request.stream, since: request.since)
            {
            case .event(let event):
                answer(reply, .began(id: nil, storeIndex: tree.index, LogPosition(core)))
                answer(reply, .changed(StoreV2Change(event)))
            case .waits(let id):
                storeV2.watchers[id] = reply
                answer(reply, .began(id: id, storeIndex: tree.index, LogPosition(core)))
            }
        } catch {
            answer(reply, .refused(error))
        }
    }

    func endWatchStoreV2(_ id: UInt64) {
        core.applier.keyTree.removeWatcher(id)
        storeV2.watchers[id] = nil
    }

    private func notifyWatchers() {
        let tree = core.applier.keyTree
        // Notifications of one event come one after the other.
        var last: StoreV2Change?
        for notification in tree.takeNotifications() {
            if last?.event.index != notification.event.index { last = StoreV2Change(notification.event) }
            guard let change = last, let reply = storeV2.watchers[notification.watcher] else { continue }
            answer(reply, .changed(change))
            if !tree.hasWatcher(notification.watcher) { storeV2.watchers[notification.watcher] = nil }
        }
    }
}
