import EtcdMembership
import EtcdStoreV2

/// Whether all members survive an entry with a v2 request. Members of etcd 3.6 and newer crash on one, and again at
/// every start, so none is written while such a member is known.
///
/// An unreachable member counts as what it last reported, and one that never responded counts as a reader: otherwise
/// one dead member would block the API. So members are asked as soon as they connect, so that they are known when they
/// are down.
struct StoreV2Readers {
    /// The timeout of a query, in milliseconds. Requests wait until it has ended.
    static let timeout: Int64 = 2_000
    /// A connected member that did not answer is asked again after this many milliseconds. Nothing waits for that.
    private static let pause: Int64 = 4_000

    private struct Peer {
        /// What it last reported; nil if it never responded.
        var reads: Bool?
        /// Its connection when it was asked. A member that reconnects may run another version.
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

    /// Whether a response is on its way that requests wait for.
    var isWaiting: Bool { peers.values.contains { $0.state == .awaited } }

    /// Why no v2 request may be written with the members `others` in the cluster; nil if it may.
    func refusal(beside others: [Member]) -> StoreV2Error? {
        guard let other = others.first(where: { peers[$0.id]?.reads == false }) else { return nil }
        let name = other.name.isEmpty ? Identity.text(other.id) : other.name
        return StoreV2Error(
            .raftInternal, "etcdserver: the member \(name) runs etcd 3.6 or newer, which crashes on v2 requests"
        )
    }
}
