import EtcdInvariants

/// Names a `LeaseKeepAlive` stream among those of a member.
package typealias KeepAliveStreamID = UInt64

/// Which renewals go to a leader that takes each by itself, and so on a connection of its own.
///
/// A follower of etcd has one under way for each stream, and so may each stream here: none is slower than there, at any distance.
/// Further ones share a window. A TLS handshake for each lease would cost the leader its heartbeats.
struct RenewalWindow<Renewal> {
    /// Handshakes for so many take the leader less than a heartbeat interval. It does not grow with the backlog, since an overloaded
    /// leader causes one too.
    private static var size: Int { 16 }

    private struct Stream {
        var underWay = 0
        var held: ArraySlice<Renewal> = []
    }

    private var streams: [KeepAliveStreamID: Stream] = [:]
    /// The streams that hold renewals, in the order of their turns.
    private var turns: ArraySlice<KeepAliveStreamID> = []
    /// The renewals under way beyond the first of each stream.
    private var used = 0

    /// Whether `renewal` may leave now. If not, it is held until ``leave(_:)`` returns it.
    mutating func admit(_ renewal: Renewal, of id: KeepAliveStreamID) -> Bool {
        guard streams[id] != nil, used == Self.size else {
            begin(id)
            return true
        }
        if streams[id]?.held.isEmpty == true { turns.append(id) }
        streams[id]?.held.append(renewal)
        return false
    }

    /// An admitted renewal has ended. Returns the one that is admitted in its place.
    mutating func leave(_ id: KeepAliveStreamID) -> Renewal? {
        guard let count = streams[id]?.underWay else { invariantFailure("a renewal ends that was not admitted") }
        guard count > 1 else {
            let next = streams[id]?.held.popFirst()
            if next == nil { streams[id] = nil }
            if streams[id]?.held.isEmpty == true { turns.removeAll { $0 == id } }
            return next
        }
        streams[id]?.underWay -= 1
        used -= 1
        guard let turn = turns.popFirst() else { return nil }
        guard let next = streams[turn]?.held.popFirst() else { invariantFailure("an idle stream has a turn") }
        begin(turn)
        if streams[turn]?.held.isEmpty == false { turns.append(turn) }
        return next
    }

    /// Gives up what a stream holds.
    mutating func takeHeld(of id: KeepAliveStreamID) -> ArraySlice<Renewal> {
        guard let held = streams[id]?.held, !held.isEmpty else { return [] }
        streams[id]?.held = []
        turns.removeAll { $0 == id }
        return held
    }

    /// Forgets the renewals under way, and returns the held ones.
    mutating func reset() -> [Renewal] {
        defer { self = Self() }
        return turns.flatMap { streams[$0]?.held ?? [] }
    }

    private mutating func begin(_ id: KeepAliveStreamID) {
        if streams[id] != nil { used += 1 }
        streams[id, default: Stream()].underWay += 1
        invariant(used <= Self.size, "more renewals are under way than the window has room for")
    }
}
