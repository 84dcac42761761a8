import EtcdRaftMessages
import NIOCore

/// The messages to one member that neither a stream nor a post has taken yet. Those without entries, such as heartbeats and votes,
/// overtake the others. Nothing is dropped for being many: messages are joined, and each waits for as long as its client would.
struct Outbox {
    /// A proposal is split into messages of about this size, unless one entry is larger. Other messages wait for one of them at most.
    static let chunkSize = 64 << 10
    /// Appends are joined up to etcd's size of one.
    static let joinedAppendSize = 1 << 20
    /// What a waiting message takes in memory besides its entries.
    static let messageCost = 256

    /// Messages that did not reach a member, and how many proposals were in them. Only those are not repeated by Raft.
    struct Loss: Equatable {
        var messages = 0
        var proposals = 0

        mutating func add(_ message: Message) {
            messages += 1
            if message.type == .propose { proposals += message.entries.count }
        }
    }

    private struct Queue {
        let byteLimit: Int
        var items = CircularBuffer<(message: Message, bytes: Int, expiry: NIODeadline)>()
        var bytes = 0

        mutating func take() -> Message? {
            guard let first = items.popFirst() else { return nil }
            bytes -= first.bytes
            return first.message
        }

        /// The first message, joined with the next ones of its type.
        mutating func takeJoined() -> Message? {
            guard var joined = take() else { return nil }
            guard joined.isJoinable else { return joined }
            var room = (joined.type == .append ? Outbox.joinedAppendSize : Outbox.chunkSize) - entryBytes(of: joined)
            var passed = CircularBuffer<(message: Message, bytes: Int, expiry: NIODeadline)>()
            while let next = items.first?.message {
                if next.type != joined.type {
                    passed.append(items.removeFirst())
                } else if joined.absorb(next, room: &room) {
                    _ = take()
                } else {
                    break
                }
            }
            while let item = passed.popLast() { items.prepend(item) }
            return joined
        }

        mutating func add(_ message: Message, expiry: NIODeadline, _ loss: inout Loss) {
            guard bytes < byteLimit else { return loss.add(message) }
            let size = Outbox.messageCost + Outbox.entryBytes(of: message)
            items.append((message, size, expiry))
            bytes += size
        }

        mutating func expire(_ now: NIODeadline, _ loss: inout Loss) {
            while let expiry = items.first?.expiry, expiry <= now, let message = take() { loss.add(message) }
        }
    }

    private let lifetime: TimeAmount
    private var control: Queue
    private var bulk: Queue

    /// - Parameters:
    ///   - lifetime: the timeout of clients' requests.
    ///   - byteLimit: a last bound on the messages with entries, and another on those without.
    init(lifetime: TimeAmount, byteLimit: Int) {
        (control, bulk) = (Queue(byteLimit: byteLimit), Queue(byteLimit: byteLimit))
        self.lifetime = lifetime
    }

    var isEmpty: Bool { control.items.isEmpty && bulk.items.isEmpty }

    static func entryBytes(of message: Message) -> Int { message.entries.reduce(0) { $0 + $1.encodedSize } }

    /// A request to transfer leadership stays behind the proposals, which must reach the leader while it takes them. An empty append
    /// would be rejected ahead of the entries that it follows.
    static func overtakes(_ message: Message) -> Bool {
        message.entries.isEmpty && message.type != .transferLeader && message.type != .append
    }

    /// Returns what did not fit.
    mutating func add(_ message: Message, now: NIODeadline) -> Loss {
        var loss = Loss()
        let expiry = now + lifetime
        if Self.overtakes(message) {
            control.add(message, expiry: expiry, &loss)
        } else if message.type == .propose {
            for chunk in Self.chunks(of: message) { bulk.add(chunk, expiry: expiry, &loss) }
        } else {
            bulk.add(message, expiry: expiry, &loss)
        }
        return loss
    }

    private static func chunks(of proposal: Message) -> [Message] {
        var empty = proposal
        empty.entries = []
        var chunks: [Message] = []
        var room = 0
        for entry in proposal.entries {
            if chunks.isEmpty || entry.encodedSize > room {
                chunks.append(empty)
                room = chunkSize
            }
            chunks[chunks.count - 1].entries.append(entry)
            room -= entry.encodedSize
        }
        return chunks
    }

    /// The next of the messages that overtake.
    mutating func takeControl() -> Message? { control.takeJoined() }

    /// The next of the others.
    mutating func takeBulk() -> Message? { bulk.takeJoined() }

    /// Drops what no client waits for any more.
    mutating func expire(_ now: NIODeadline) -> Loss {
        var loss = Loss()
        control.expire(now, &loss)
        bulk.expire(now, &loss)
        return loss
    }
}
