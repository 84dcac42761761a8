import EtcdInvariants
import EtcdRaftMessages

extension Message {
    /// The message that shows on an idle stream that both ends are alive. It has no sender and no receiver, unlike any
    /// message of Raft.
    package static var linkHeartbeat: Message { Message(type: .heartbeat) }

    /// Whether this is a ``linkHeartbeat``.
    package var isLinkHeartbeat: Bool { type == .heartbeat && from == 0 && to == 0 }

    /// A ``linkHeartbeat`` that tells the writer of a stream how far that was read.
    package init(confirming position: StreamPosition) {
        self.init(type: .heartbeat, term: position.session, index: position.count)
    }

    /// What a ``linkHeartbeat`` confirms.
    var confirmation: StreamPosition? { term == 0 ? nil : StreamPosition(session: term, count: index) }
}

/// Encodes the frames of one stream.
///
/// On a stream of appends, a message may continue where the last one ended. So messages must be sent in the order in
/// which they are encoded, and one that is dropped must not be encoded.
package struct StreamEncoder: Sendable {
    /// Which stream this is.
    package let kind: StreamKind
    /// The term of the last whole message, and the index that the next append continues from.
    private var term: UInt64 = 0
    private var index: UInt64 = 0

    /// The encoder of a stream that has just begun.
    package init(_ kind: StreamKind) {
        self.kind = kind
    }

    /// Whether the receiver already knows all of `message` except its entries and its commit index.
    private func goesOn(_ message: Message) -> Bool {
        index == message.index && term == message.logTerm && message.logTerm == message.term && message.context.isEmpty
    }

    /// The bytes that ``encode(_:into:)`` writes for `message` if it is the next.
    package func size(of message: Message) -> Int {
        if kind == .messages { return 8 + message.encodedSize }
        if message.isLinkHeartbeat { return 1 }
        if goesOn(message) { return message.entries.reduce(1 + 8 + 8) { $0 + 8 + $1.encodedSize } }
        return 1 + 8 + message.encodedSize
    }

    /// Writes `message` to the start of `memory`, which has room for ``size(of:)`` bytes.
    package mutating func encode(_ message: Message, into memory: UnsafeMutableRawBufferPointer) {
        var writer = FrameWriter(memory)
        if kind == .messages {
            Self.whole(message, into: &writer)
        } else if message.isLinkHeartbeat {
            writer.byte(AppendFrame.linkHeartbeat)
        } else if goesOn(message) {
            writer.byte(AppendFrame.entries)
            writer.bigEndian(UInt64(message.entries.count))
            for entry in message.entries {
                writer.bigEndian(UInt64(entry.encodedSize))
                writer.entry(entry)
            }
            writer.bigEndian(message.commit)
            index += UInt64(message.entries.count)
        } else {
            writer.byte(AppendFrame.message)
            Self.whole(message, into: &writer)
            term = message.term
            index = message.entries.last?.index ?? message.index
        }
    }

    private static func whole(_ message: Message, into writer: inout FrameWriter) {
        let size = message.encodedSize
        writer.bigEndian(UInt64(size))
        let end = writer.position + size
        writer.message(message)
        invariant(writer.position == end, "a message takes as many bytes as it says")
    }

    /// `message` as a frame of its own.
    package mutating func encoded(_ message: Message) -> [UInt8] {
        let size = size(of: message)
        return [UInt8](unsafeUninitializedCapacity: size) { buffer, count in
            encode(message, into: UnsafeMutableRawBufferPointer(buffer))
            count = size
        }
    }
}
