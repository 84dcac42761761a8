import EtcdRaftMessages

/// The two streams of messages from one member to another. The receiver opens each by a GET, and the sender answers
/// with a body that does not end.
///
/// This module has etcd's peer protocol as bytes, without sockets; `PeerTransport` carries them. `StreamEncoder` and
/// `StreamDecoder` have the streams' frames, `SnapshotBody` has posted snapshots, `PeerHeaders` the sender's identity
/// and how requests are refused, and `Message.refusal` which messages may reach Raft.
package enum StreamKind: Sendable, Hashable, CaseIterable {
    /// Appends alone, in the form that etcd calls `msgappv2`: an append that continues where the previous one ended
    /// consists only of its entries and the commit index.
    case appends
    /// Messages of every type.
    case messages

    /// The path that a receiver asks for, before its id.
    package var path: String {
        switch self {
        case .appends: "/raft/stream/msgapp"
        case .messages: "/raft/stream/message"
        }
    }

    /// etcd's name of the stream, for log lines.
    package var name: String {
        switch self {
        case .appends: "stream MsgApp v2"
        case .messages: "stream Message"
        }
    }
}

/// The first byte of each frame of a stream of appends.
enum AppendFrame {
    static let linkHeartbeat: UInt8 = 0
    static let entries: UInt8 = 1
    static let message: UInt8 = 2
}

/// The bounds of what a peer may send.
package enum PeerLimit {
    /// The longest message on a stream, in bytes: etcd's.
    package static let message = 512 << 20
    /// The longest message that is posted on its own, in bytes. Appends carry 512 KiB, or one entry if that is larger.
    package static let postedMessage = 64 << 20
    /// The maximum number of entries in one frame, as in a message.
    package static let entries = Message.largestEntryCount
}
