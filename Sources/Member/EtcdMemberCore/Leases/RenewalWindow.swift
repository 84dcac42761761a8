import EtcdInvariants

/// Names a `LeaseKeepAlive` stream among those of a member.
package typealias KeepAliveStreamID = UInt64

/// How fast a ``RenewalWindow`` opens. Times are in milliseconds.
package enum RenewalPace {
    package static let initialWindow = 8
    /// One more connection in this time: several times what a TLS handshake with RSA keys costs the leader.
    package static let growthInterval: Int64 = 20
    /// A window that was mostly unused for so long starts again, since its idle connections are about to be closed.
    static let idleTimeout: Int64 = 2_500
}

/// Which renewals go to a leader that takes each by itself, and so on a connection of its own.
///
/// A follower of etcd has one under way for each stream, and so may each stream here. Further ones share a window, which grows slowly
/// and only while the leader responds: a handshake for each lease would cost the leader its heartbeats.
struct RenewalWindow<Renewal> {
    private struct Stream {
        var underWay = 0
        var held: ArraySlice<Renewal> = []
    }

    private var streams: [KeepAliveStreamID: Stream] = [:]
    /// The streams that hold renewals, in the order of their turns.
    private var turns: ArraySlice<KeepAliveStreamID> = []
    /// The renewals under way beyond the first of each stream.
    private var used = 0
    private var size = RenewalPace.initialWindow
    private var grownAt: Int64 = 0
    private var busyAt: Int64 = 0

    /// Whether `renewal` may leave now. If not, it is held until ``leave(_:isAnswered:now:)`` returns it.
    mutating func admit(_ renewal: Renewal, of id: KeepAliveStreamID, now: Int64) -> Bool {
        if now - busyAt > RenewalPace.idleTimeout { size = max(RenewalPace.initialWindow, used) }
        guard streams[id] != nil, used >= size else {
            begin(id, now: now)
            return true
        }
        if turns.isEmpty { grownAt = now }
        if streams[id]?.held.isEmpty == true { turns.append(id) }
        streams[id]?.held.append(renewal)
        return false
    }

    /// An admitted renewal has ended. Returns those that are admitted in its place.
    mutating func leave(_ id: KeepAliveStreamID, isAnswered: Bool, now: Int64) -> [Renewal] {
        guard let count = streams[id]?.underWay else { invariantFailure("a renewal ends that was not admitted") }
        var admitted: [Renewal] = []
        if count > 1 {
            streams[id]?.underWay -= 1
            used -= 1
        } else if let next = streams[id]?.held.popFirst() {
            admitted.append(next)
            if streams[id]?.held.isEmpty == true { turns.removeAll { $0 == id } }
        } else {
            streams[id] = nil
        }
        if isAnswered, !turns.isEmpty {
            let steps = (now - grownAt) / RenewalPace.growthInterval
            grownAt += steps * RenewalPace.growthInterval
            size += min(size, Int(steps))
        }
        while used < size, let turn = turns.popFirst() {
            guard let next = streams[turn]?.held.popFirst() else { invariantFailure("an idle stream has a turn") }
            admitted.append(next)
            begin(turn, now: now)
            if streams[turn]?.held.isEmpty == false { turns.append(turn) }
        }
        return admitted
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

    private mutating func begin(_ id: KeepAliveStreamID, now: Int64) {
        if streams[id] != nil { used += 1 }
        streams[id, default: Stream()].underWay += 1
        if 2 * used >= size { busyAt = now }
    }
}
