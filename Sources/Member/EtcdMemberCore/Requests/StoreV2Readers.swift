import EtcdMembership
import EtcdStoreV2

/// Whether all members go on after an entry with a request of the version-2 API. Those of etcd 3.6 and newer end on one, and
/// again at every start, so none is written while such a member is known.
///
/// A member that cannot be asked is what it last said, and one that never answered counts as a reader: otherwise one dead
/// member would stop the API. So members are asked as soon as they connect, to know them when they are away.
struct StoreV2Readers {
    /// How long a question may take, and so how long requests wait for it, in milliseconds.
    static let timeout: Int64 = 2_000
    /// A connected member that did not answer is asked again after this many milliseconds. Nothing waits for that.
    private static let pause: Int64 = 4_000

    private struct Peer {
        /// What it last said; nil if it never answered.
        var reads: Bool?
        /// Its connection when it was asked. A member that comes back may be of another version.
        var connectedSince: Int64?
        var askedAt: Int64
        var state: State
    }

    private enum State {
        case awaited, askedAgain, answered, silent
    }

    private var peers: [UInt64: Peer] = [:]

    /// Whether `id` is to be asked now, which then counts as done. One that was never connected is asked only if `isNeeded`.
    mutating func asks(_ id: UInt64, connectedSince: Int64?, isNeeded: Bool, now: Int64) -> Bool {
        guard let peer = peers[id] else {
            guard isNeeded || connectedSince != nil else { return false }
            peers[id] = Peer(connectedSince: connectedSince, askedAt: now, state: .awaited)
            return true
        }
        guard connectedSince != nil, peer.state != .awaited, peer.state != .askedAgain else { return false }
        let isBack = connectedSince != peer.connectedSince
        guard isBack || peer.state == .silent && now >= peer.askedAt + Self.pause else { return false }
        peers[id] = Peer(
            reads: peer.reads, connectedSince: connectedSince, askedAt: now, state: isBack ? .awaited : .askedAgain)
        return true
    }

    /// `reads` is nil if the member did not answer.
    mutating func note(_ id: UInt64, reads: Bool?) {
        peers[id]?.state = reads == nil ? .silent : .answered
        if let reads { peers[id]?.reads = reads }
    }

    mutating func forget(_ id: UInt64) { peers[id] = nil }

    /// Whether an answer is on its way that requests wait for.
    func isWaiting(now: Int64) -> Bool {
        peers.values.contains { $0.state == .awaited && now < $0.askedAt + Self.timeout }
    }

    /// Why nothing of version 2 may be written beside the members `others`; nil when it may.
    func refusal(beside others: [Member]) -> StoreV2Error? {
        guard let other = others.first(where: { peers[$0.id]?.reads == false }) else { return nil }
        let name = other.name.isEmpty ? Identity.text(other.id) : other.name
        return StoreV2Error(
            .raftInternal, "etcdserver: the member \(name) runs etcd 3.6 or newer, which crashes on v2 requests"
        )
    }
}
