import EtcdRaftMessages

/// The names of the headers of the peer protocol, as etcd writes them.
package enum PeerHeader {
    package static let clusterID = "X-Etcd-Cluster-ID"
    package static let serverFrom = "X-Server-From"
    package static let serverVersion = "X-Server-Version"
    package static let minimumClusterVersion = "X-Min-Cluster-Version"
    package static let raftTo = "X-Raft-To"
    package static let peerURLs = "X-PeerURLs"
    /// Of the response that opens a stream: the port from which the request has come. It shows the reader whether a proxy is between.
    package static let remotePort = "X-Remote-Port"
    /// Of the request for a stream: how far it was read; and of the response: where it begins. etcd's members ignore it.
    package static let streamPosition = "X-Stream-Position"
    /// A trailer of a posted snapshot: the SHA-256 of the database in hexadecimal digits. etcd's members do not send
    /// it, and ignore it.
    package static let databaseSHA256 = "X-Database-SHA256"
    /// Of requests for ``SnapshotBody/chunksPath``: the transfer's ID in hexadecimal digits, and the database's length.
    package static let snapshotTransfer = "X-Snapshot-Transfer"
    package static let snapshotSize = "X-Snapshot-Size"
    /// Of the response to a GET there: how many bytes the receiver has, and the formats that it can decompress.
    package static let snapshotOffset = "X-Snapshot-Offset"
    package static let snapshotCompression = "X-Snapshot-Compression"
}

/// What the headers of a request say about its sender.
package struct PeerHeaders: Sendable {
    package var clusterID: String
    package var serverVersion: String
    package var minimumClusterVersion: String
    /// The sender's id, if it gives one.
    package var from: UInt64?
    /// The id of the member that the sender wants to reach, as text.
    package var raftTo: String
    /// Where the sender is reached; empty if it does not say.
    package var peerURLs: [String]

    /// Reads the headers through `value`, which finds a header by name in any case.
    package init(_ value: (String) -> String?) {
        clusterID = value(PeerHeader.clusterID) ?? ""
        serverVersion = value(PeerHeader.serverVersion) ?? ServerVersion.untold
        minimumClusterVersion = value(PeerHeader.minimumClusterVersion) ?? ServerVersion.untold
        from = value(PeerHeader.serverFrom).flatMap { Self.id($0) }
        raftTo = value(PeerHeader.raftTo) ?? ""
        peerURLs = (value(PeerHeader.peerURLs) ?? "").split(separator: ",").map(String.init)
    }

    /// A member's id from hexadecimal digits.
    package static func id(_ text: some StringProtocol) -> UInt64? {
        guard (1...16).contains(text.utf8.count), text.utf8.allSatisfy({ $0 != UInt8(ascii: "+") }) else { return nil }
        return UInt64(text, radix: 16)
    }
}

extension StreamPosition {
    /// Session and count in hexadecimal digits, with a slash between.
    var text: String { "\(String(session, radix: 16))/\(String(count, radix: 16))" }

    init?(text: String) {
        let parts = text.split(separator: "/", maxSplits: 1)
        guard parts.count == 2, let session = PeerHeaders.id(parts[0]), let count = PeerHeaders.id(parts[1])
        else { return nil }
        self.init(session: session, count: count)
    }
}

/// A refusal of a request: the status and the text, without the newline that ends it on the wire.
package struct PeerRefusal: Equatable, Sendable {
    package var status: Int
    package var text: String

    /// A refusal with `status` that says `text`.
    package init(status: Int, text: String) {
        self.status = status
        self.text = text
    }

    package static let incompatibleVersion = PeerRefusal(status: 412, text: "incompatible version")
    package static let clusterMismatch = PeerRefusal(status: 412, text: "cluster ID mismatch")
    package static let receiverMismatch = PeerRefusal(status: 412, text: "to field mismatch")
    package static let invalidPath = PeerRefusal(status: 404, text: "invalid path")
    package static let invalidSender = PeerRefusal(status: 404, text: "invalid from")
    package static let unknownSender = PeerRefusal(status: 404, text: "error sender not found")
    package static let removedMember = PeerRefusal(status: 410, text: "removed member")
    package static let methodNotAllowed = PeerRefusal(status: 405, text: "Method Not Allowed")
    package static let unreadable = PeerRefusal(status: 400, text: "error reading raft message")
    package static let undecodable = PeerRefusal(status: 400, text: "error unmarshalling raft message")
    package static let wrongMessageType = PeerRefusal(status: 400, text: "wrong raft message type")

    /// The response to a removed member that posts a message. An etcd member that receives it stops.
    package static let removedSender = "cannot process message from removed member"
}

/// What a member reports about itself, and checks others against.
package struct PeerIdentity: Sendable {
    package var memberID: UInt64
    package var clusterID: UInt64
    package var serverVersion: ServerVersion
    package var minimumClusterVersion: ServerVersion

    /// A member of a cluster.
    package init(
        memberID: UInt64, clusterID: UInt64, serverVersion: ServerVersion, minimumClusterVersion: ServerVersion
    ) {
        self.memberID = memberID
        self.clusterID = clusterID
        self.serverVersion = serverVersion
        self.minimumClusterVersion = minimumClusterVersion
    }

    /// The cluster's id as text.
    package var clusterText: String { String(clusterID, radix: 16) }
    /// The member's id as text.
    package var memberText: String { String(memberID, radix: 16) }

    /// Why a request with `headers` is refused; nil if the sender belongs to this cluster and the two versions are
    /// compatible.
    package func refusal(of headers: PeerHeaders) -> PeerRefusal? {
        guard let server = ServerVersion(headers.serverVersion),
            let minimum = ServerVersion(headers.minimumClusterVersion),
            !server.isEarlierRelease(than: minimumClusterVersion), !serverVersion.isEarlierRelease(than: minimum)
        else { return .incompatibleVersion }
        return headers.clusterID == clusterText ? nil : .clusterMismatch
    }
}

/// What the path of a request for a stream names.
package enum StreamTarget: Equatable, Sendable {
    case stream(StreamKind, UInt64)
    case refused(PeerRefusal)

    /// Reads `path`, which begins with `/raft/stream/`.
    package init(path: String) {
        guard let slash = path.lastIndex(of: "/"),
            let kind = StreamKind.allCases.first(where: { $0.path == path[..<slash] })
        else {
            self = .refused(.invalidPath)
            return
        }
        if let id = PeerHeaders.id(path[path.index(after: slash)...]) {
            self = .stream(kind, id)
        } else {
            self = .refused(.invalidSender)
        }
    }
}
