internal import EtcdWireFormat

/// Tracks the leases that a client keeps alive, and when each is due. Times are in seconds since any epoch. It returns
/// actions and does no I/O.
///
/// A TTL counts from when the renewal was sent, so the client never relies on a lease that the cluster has expired.
struct LeaseSession {
    /// An action for the owner.
    enum Action: Equatable {
        /// Send this request on the stream.
        case send([UInt8])
        /// The lease was renewed with this TTL.
        case renewed(LeaseID, seconds: Int)
        /// The lease is gone, or its TTL ran out without a response.
        case ended(LeaseID, isUnanswered: Bool = false)
    }

    /// Times are rounded down to this, so that many leases share one tick.
    static let step = 0.0625
    /// The timeout of a renewal before the next member is tried; less if leases are short.
    private static let maximumTimeout = 1.0

    private struct Entry {
        /// When it expires unless renewed.
        var end: Double
        /// When its next renewal is due.
        var renewal: Double
        /// Whether a member has ended the stream because of its renewal. It then goes last, so that it cannot starve
        /// the others.
        var isRefused = false
        /// Whether a member has confirmed `end`, rather than it being assumed.
        var isRenewed = false
    }

    private var entries: [LeaseID: Entry] = [:]
    /// The renewals in flight, at most one per lease, with their send time and order.
    private var asked: [LeaseID: (time: Double, order: Int)] = [:]
    /// The same for superseded streams, which may still respond.
    private var askedBefore: [ObjectIdentifier: [LeaseID: (time: Double, order: Int)]] = [:]
    private var sent = 0
    /// The first lease that the last stream left unanswered.
    private var stuck: LeaseID?
    private var shortest = Double.infinity
    private var isOpen = false
    /// No tick is due before this.
    private(set) var nextTick: Double?

    /// Whether there is any lease to renew.
    var isEmpty: Bool { entries.isEmpty }
    /// The response timeout while a renewal is in flight. It leaves time to try two other members.
    var responseTimeout: Double? { asked.isEmpty ? nil : min(Self.maximumTimeout, shortest / 6) }

    /// Renews `lease` from now on. It counts as lost at `end` unless a member has renewed it by then.
    mutating func add(_ lease: LeaseID, end: Double, now: Double) -> [Action] {
        guard entries[lease] == nil else { return [] }
        if entries.isEmpty { shortest = .infinity }
        shortest = min(shortest, max(end - now, 1))
        entries[lease] = Entry(end: Self.rounded(end), renewal: now)
        plan(Self.rounded(end))
        return isOpen && asked[lease] == nil ? [ask(lease, now)] : []
    }

    /// Stops renewing `lease`.
    mutating func remove(_ lease: LeaseID) { entries[lease] = nil }

    /// A new stream has opened.
    mutating func opened(_ now: Double) -> [Action] {
        isOpen = true
        return tick(now)
    }

    /// The stream is gone.
    mutating func lost() {
        isOpen = false
        stuck = asked.min { $0.value.order < $1.value.order }?.key
        asked = [:]
    }

    /// Another stream will replace the current one, whose responses still count.
    mutating func superseded(as stream: ObjectIdentifier) {
        askedBefore[stream] = asked
        lost()
    }

    mutating func forget(_ stream: ObjectIdentifier) { askedBefore[stream] = nil }

    /// The last stream ended with a rejection. Members renew in order, so it concerns the first lease without a
    /// response.
    mutating func refused() { if let stuck { entries[stuck]?.isRefused = true } }

    /// Expires and renews the leases that are due.
    mutating func tick(_ now: Double) -> [Action] {
        nextTick = nil
        var due: [(lease: LeaseID, entry: Entry)] = []
        for (lease, entry) in entries {
            let canAsk = isOpen && asked[lease] == nil
            if entry.end <= now || (canAsk && entry.renewal <= now) { due.append((lease, entry)) }
            if entry.end > now { plan(canAsk && entry.renewal > now ? min(entry.renewal, entry.end) : entry.end) }
        }
        due.sort {
            ($0.entry.isRefused ? 1 : 0, $0.entry.end, $0.lease.rawValue)
                < ($1.entry.isRefused ? 1 : 0, $1.entry.end, $1.lease.rawValue)
        }
        return due.map { $0.entry.end <= now ? end($0.lease, isUnanswered: true) : ask($0.lease, now) }
    }

    private static func rounded(_ time: Double) -> Double { (time / step).rounded(.down) * step }

    private mutating func plan(_ time: Double) { nextTick = min(nextTick ?? time, time) }

    private mutating func end(_ lease: LeaseID, isUnanswered: Bool = false) -> Action {
        entries[lease] = nil
        return .ended(lease, isUnanswered: isUnanswered)
    }

    private mutating func ask(_ lease: LeaseID, _ now: Double) -> Action {
        sent += 1
        asked[lease] = (now, sent)
        var request = WireWriter()
        request.int64(1, lease.rawValue)
        return .send(request.bytes)
    }

    /// Handles a response from the current stream or a `former` one.
    mutating func received(_ message: [UInt8], late former: ObjectIdentifier? = nil, now: Double) throws -> [Action] {
        let renewed = try message.read(Lease.init(decoding:))
        let (lease, seconds) = (renewed.id, Int(renewed.duration.components.seconds))
        let question =
            if let former { askedBefore[former]?.removeValue(forKey: lease) } else { asked.removeValue(forKey: lease) }
        guard let time = question?.time, let old = entries[lease] else { return [] }
        guard seconds > 0 else { return [end(lease)] }
        let life = Double(seconds)
        shortest = min(shortest, life)
        // Renewing after a third of the TTL leaves time for two more attempts.
        let entry = Entry(end: Self.rounded(time + life), renewal: Self.rounded(max(now + Self.step, time + life / 3)))
        // A response may be overtaken by that to a later renewal.
        let newest = old.isRenewed && old.end > entry.end ? old : entry
        entries[lease] = newest
        entries[lease]?.isRenewed = true
        plan(min(newest.renewal, newest.end))
        return [.renewed(lease, seconds: seconds)]
    }
}
