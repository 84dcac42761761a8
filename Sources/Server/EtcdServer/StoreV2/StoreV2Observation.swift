import EtcdMetrics
import EtcdRaftMessages
import EtcdStoreV2
import Synchronization

/// What the statistics and metrics of the v2 API count. The threads of the two loops count, and any thread reads. There is
/// none while the API is switched off.
final class StoreV2Observation: Sendable {
    private struct State {
        var messages = MessageStatistics(now: Clock.unixNanoseconds)
        /// What the metrics show: the store's statistics and its watchers.
        var shown: (StoreV2Statistics, Int)?
        /// The last entry of an append that each follower has not answered, and when it was sent.
        var unanswered: [UInt64: (index: UInt64, sentAt: Int64)] = [:]
    }

    private let metrics: StoreV2Metrics
    private let state = Mutex(State())

    init(_ metrics: StoreV2Metrics) {
        self.metrics = metrics
    }

    /// The response of `/v2/stats/self`, of the member `id` called `name`.
    func ownStatistics(name: String, id: UInt64) -> [UInt8] {
        state.withLock { $0.messages }.own(name: name, id: id, now: Clock.unixNanoseconds)
    }

    /// The response of `/v2/stats/leader`; nil when the member `id` does not lead.
    func followerStatistics(of id: UInt64, _ members: [UInt64]) -> [UInt8]? {
        state.withLock { $0.messages }.followers(of: id, members)
    }

    /// Copies the store's counters to the metrics, once a turn.
    func showCounts(of tree: KeyTree) {
        let now = (tree.statistics, tree.watcherCount)
        let isNew = state.withLock { state in
            defer { state.shown = now }
            return state.shown.map { $0 != now } ?? true
        }
        guard isNew else { return }
        var store = StoreV2Metrics.Store()
        (store.changes, store.expirations, store.watchers) = (now.0.changes, now.0.expirations, now.1)
        metrics.note(store)
    }

    func countSent(_ messages: [Message], leader: UInt64) {
        let now = Clock.unixNanoseconds
        state.withLock { state in
            state.messages.follow(leader, now: now)
            for message in messages where message.type == .append {
                state.messages.noteSent(Self.bytes(message), now: now)
                guard state.unanswered[message.to] == nil, let last = message.entries.last?.index else { continue }
                state.unanswered[message.to] = (last, now)
            }
        }
    }

    func countReceived(_ messages: [Message]) {
        let now = Clock.unixNanoseconds
        state.withLock { state in
            for message in messages {
                if message.type == .append { state.messages.noteReceived(Self.bytes(message), now: now) }
                guard message.type == .appendResponse, let (index, sentAt) = state.unanswered[message.from],
                    message.index >= index || message.reject
                else { continue }
                state.unanswered[message.from] = nil
                state.messages.noteTaken(by: message.from, milliseconds: Double(now - sentAt) / 1_000_000)
            }
        }
    }

    func countLost(to peer: UInt64) {
        state.withLock { state in
            state.unanswered[peer] = nil
            state.messages.noteLost(to: peer)
        }
    }

    private static func bytes(_ message: Message) -> Int { message.entries.reduce(0) { $0 + $1.data.count } }
}
