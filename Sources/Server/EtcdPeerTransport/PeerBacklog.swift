import EtcdBudget
import EtcdInvariants
import EtcdRaftMessages
import Synchronization

/// Messages from a peer. They count against the backlog limit until the owner calls ``taken()``.
package struct ReceivedMessages: Sendable {
    package let messages: [Message]
    fileprivate let backlog: PeerBacklog
    fileprivate let bytes: Int

    /// Reports that the owner is done with them, so that more may be read. Call it once. Any thread.
    package func taken() { backlog.release(messages.count, bytes) }
}

/// Counts what has arrived from one source, such as a stream of a peer, and has not been taken by the owner yet. Each
/// source has its own count, so that one that is held back does not hold up the others.
final class PeerBacklog: Sendable {
    /// How many messages may wait, as in etcd. Beyond either limit the sender waits; nothing is dropped.
    static let messageLimit = 4096
    /// How many bytes may wait, however large the memory budget. This is more than etcd queues for a stream (50 MiB), so that one
    /// such burst fits.
    static let byteLimit = 64 << 20
    /// What a message and an entry take in memory besides their bytes.
    private static let messageCost = 256
    private static let entryCost = 64

    private struct State {
        var messages = 0
        var bytes = 0
        var isHeldBack = false
    }

    private let byteLimit: Int
    private let ledger: LoadLedger
    private let state = Mutex(State())
    private let readOn: @Sendable () -> Void

    /// - Parameter readOn: called when there is room again after ``holdsBack()`` has returned true; on the owner's
    ///   thread.
    init(
        byteLimit: Int = PeerBacklog.byteLimit, ledger: LoadLedger = LoadLedger(),
        readOn: @escaping @Sendable () -> Void = {}
    ) {
        self.byteLimit = byteLimit
        self.ledger = ledger
        self.readOn = readOn
    }

    /// Counts `messages`, which came as `bytes`, until they are taken.
    func add(_ messages: [Message], bytes: Int) -> ReceivedMessages {
        let entries = messages.reduce(0) { $0 + $1.entries.count }
        let cost = bytes + messages.count * Self.messageCost + entries * Self.entryCost
        state.withLock { state in
            state.messages += messages.count
            state.bytes += cost
        }
        return ReceivedMessages(messages: messages, backlog: self, bytes: cost)
    }

    /// Whether there is no room for `message`. One without entries, such as a heartbeat, is only counted.
    func isFull(for message: Message) -> Bool {
        state.withLock { state in
            state.messages >= Self.messageLimit || (!message.entries.isEmpty && state.bytes >= byteLimit)
        }
    }

    /// Whether nothing more should be read. After true, `readOn` is called once no more than half of the limits is in
    /// use.
    func holdsBack() -> Bool {
        state.withLock { state in
            if !state.isHeldBack, state.messages >= Self.messageLimit || state.bytes >= byteLimit {
                state.isHeldBack = true
                ledger.note(.peerQueue)
            }
            return state.isHeldBack
        }
    }

    fileprivate func release(_ messages: Int, _ bytes: Int) {
        let hasRoom = state.withLock { state in
            state.messages -= messages
            state.bytes -= bytes
            invariant(state.messages >= 0 && state.bytes >= 0, "messages of a peer were taken twice")
            guard state.isHeldBack, state.messages <= Self.messageLimit / 2, state.bytes <= byteLimit / 2 else {
                return false
            }
            state.isHeldBack = false
            return true
        }
        if hasRoom { readOn() }
    }
}
