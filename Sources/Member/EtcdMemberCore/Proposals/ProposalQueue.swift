import EtcdAPI
import EtcdInvariants

/// The entries that wait to be given to Raft, those of this member's clients and those that other members have forwarded, and the
/// bytes that are in flight after that.
///
/// Each ``Lane`` has room to itself, so a flood in one shuts out nothing in another. What finds no room waits in the lane's
/// ``FairQueue``. Whoever overtakes, in a lane or by another, gets only a share of the bytes, so nobody waits much longer than in the
/// order of arrival. Only entries that write different keys overtake each other (``WriteSet``).
struct ProposalQueue {
    enum Lane: Int, CaseIterable {
        /// What stores no value: deletes, leases, compactions, logins. It is these that make room.
        case control
        case small
        case large

        /// Most objects of Kubernetes are below this many bytes.
        private static let smallBytes = 16 << 10

        /// The lane of an entry of `bytes`. With a `window` that is not much larger than they are, small entries are large too.
        init(_ kind: RaftRequestView.Kind?, bytes: Int, _ window: ProposalWindow.Bounds) {
            if bytes > min(Self.smallBytes, max(256, window.minimum / 64)) {
                self = .large
            } else {
                self = kind == .put || kind == .txn ? .small : .control
            }
        }
    }

    struct Item {
        /// The id of this member's request; nil for another's.
        var id: UInt64?
        var data: [UInt8]
        var lane: Lane
        var deadline: Int64
        /// When it came, by the owner's finer clock.
        var stamp: Int64
    }

    private struct Waiting {
        var item: Item
        var writes: WriteSet
        /// Counts the entries of all lanes.
        var arrival: Int
        /// Whether it must stay behind an earlier entry. That one is in the same lane or in a lower one.
        var isOrdered: Bool
    }

    /// What waits in one lane.
    private struct Line {
        var queue = FairQueue<Waiting>()
        var writes = WaitingWrites()
        /// How many of them other members have forwarded.
        var forwarded = 0
        /// The arrival of the oldest.
        var oldest = Int.max
    }

    /// What limits proposals besides the window.
    struct Limits {
        /// The bytes that the backend has to commit, and how many it may have before this member's large entries wait, and before all do.
        var uncommitted = (bytes: 0, large: Int.max, all: Int.max)
        /// How many bytes of values may be in flight; the last entry may exceed it. The autopilot lowers it near the quota.
        var allowance = Int.max
    }

    /// Consecutive entries of a batch.
    struct Flight {
        /// By lane.
        var bytes = SIMD3<Int>()
        /// The position of the last of them in their batch, and the id of the last that is this member's.
        var last = 0
        var lastID: UInt64?
        var sentAt: Int64
        /// Set for a batch's last flight in the fullest lane, whose latency is measured: all bytes that were in flight with it.
        var probe: ProposalWindow.Load?
    }

    /// A batch is cut into flights of this part of the window, so that its room comes back while the rest keeps the links busy.
    private static let flightsPerWindow = 4
    /// While another lane has an older entry and is moving, a lane has this part of the window.
    private static let overtakingPart = 4

    var window: ProposalWindow
    var limits = Limits()
    /// What has room, and goes to Raft together.
    private(set) var batch: [Item] = []
    private(set) var batchBytes = 0
    /// The flights of the last batch, in order. Kept here to save an allocation for each.
    private(set) var launched: [Flight] = []
    private var lines = Lane.allCases.map { _ in Line() }
    private var arrivals = 0
    /// Of all in `lines`.
    private(set) var queuedBytes = 0
    /// By lane, the bytes of the batch and of the flights.
    private var taken = SIMD3<Int>()
    /// By lane, when a flight last arrived.
    private var movedAt = SIMD3<Int64>(repeating: .min)
    /// What is in flight was sent since then.
    private var inFlightSince: Int64 = 0
    /// The bytes that a quorum has committed and this leader has yet to apply. They take no room in the log any more, but they are on
    /// their way into the backend.
    var unapplied = 0

    init(_ bounds: ProposalWindow.Bounds) { window = ProposalWindow(bounds) }

    var bytesInFlight: Int { taken.wrappedSum() - batchBytes }

    /// Whether entries wait for room.
    var isHeldBack: Bool { queuedBytes > 0 }

    /// Whether so much waits or is in flight that the window may matter.
    var isBusy: Bool { isHeldBack || taken[Lane.large.rawValue] > 0 || taken.max() > window.size / Self.overtakingPart }

    /// The ids of this member's requests that Raft has not got.
    var ids: [UInt64] { (batch + lines.flatMap(\.queue.elements).map(\.item)).compactMap(\.id) }

    /// Entries come in the order of their deadlines.
    mutating func add(_ item: consuming Item, from sender: MemberLoop.Sender) {
        invariant(!item.data.isEmpty, "an entry that waits has bytes to count")
        if !isHeldBack, fits(item, arrival: .max) { return join(item) }
        let writes = WriteSet(entry: item.data)
        let preceding = Lane.allCases.last { lines[$0.rawValue].writes.precede(writes) }
        if let preceding, preceding.rawValue > item.lane.rawValue { item.lane = preceding }
        let (lane, bytes) = (item.lane.rawValue, item.data.count)
        if preceding == nil, lines[lane].queue.isEmpty, fits(item, arrival: .max) { return join(item) }
        arrivals += 1
        queuedBytes += bytes
        if item.id == nil { lines[lane].forwarded += 1 }
        lines[lane].oldest = min(lines[lane].oldest, arrivals)
        lines[lane].writes.add(writes)
        let waiting = Waiting(item: item, writes: writes, arrival: arrivals, isOrdered: preceding != nil)
        lines[lane].queue.add(waiting, bytes: bytes, from: sender, mayOvertake: preceding == nil)
    }

    /// Moves what has room now into the batch, the small entries first; or all, with `ignoringRoom`. An entry that has to follow
    /// another is in the same lane or a later one.
    mutating func fill(ignoringRoom: Bool = false) {
        guard isHeldBack else { return }
        for lane in lines.indices {
            let oldestBelow = lines[..<lane].reduce(Int.max) { min($0, $1.oldest) }
            while let waiting = lines[lane].queue.next, !waiting.isOrdered || waiting.arrival < oldestBelow,
                ignoringRoom || fits(waiting.item, arrival: lines[lane].oldest)
            {
                lines[lane].queue.removeNext()
                noteLeft(waiting)
                join(waiting.item)
            }
        }
    }

    private mutating func noteLeft(_ waiting: Waiting) {
        let lane = waiting.item.lane.rawValue
        queuedBytes -= waiting.item.data.count
        if waiting.item.id == nil { lines[lane].forwarded -= 1 }
        lines[lane].writes.remove(waiting.writes)
        let oldest = lines[lane].queue.oldest?.arrival
        lines[lane].oldest = oldest ?? .max
    }

    /// `arrival` is that of the oldest entry in the item's lane.
    private func fits(_ item: borrowing Item, arrival: Int) -> Bool {
        let lane = item.lane.rawValue
        let overtakes = isHeldBack && lines.indices.contains { lines[$0].oldest < arrival && taken[$0] > 0 }
        let needed = (taken[lane] + item.data.count) * (overtakes ? Self.overtakingPart : 1)
        // An entry that is larger than the room goes alone.
        guard
            taken[lane] == 0 || needed <= window.bounds.minimum && needed <= window.bounds.maximum
                || needed <= window.size
        else { return false }
        // Other members respond from their own stores, so their writes wait only for the bound on this member's memory.
        let isOwnAndLarge = item.lane == .large && item.id != nil && lines[lane].forwarded == 0
        let uncommitted = limits.uncommitted
        guard uncommitted.bytes + unapplied < (isOwnAndLarge ? uncommitted.large : uncommitted.all) else {
            return false
        }
        return item.lane == .control || taken.wrappedSum() - taken[Lane.control.rawValue] + unapplied < limits.allowance
    }

    private mutating func join(_ item: consuming Item) {
        taken[item.lane.rawValue] += item.data.count
        batchBytes += item.data.count
        batch.append(item)
    }

    /// The batch goes to Raft at `now`, as the flights in ``launched``. Every one of them comes back to ``land(_:now:)``.
    mutating func launch(now: Int64) {
        let flightBytes = window.size / Self.flightsPerWindow
        var flight = Flight(sentAt: now)
        var largest = 0
        launched.removeAll(keepingCapacity: true)
        if bytesInFlight == 0 { inFlightSince = now }
        for position in batch.indices {
            let bytes = batch[position].data.count
            flight.bytes[batch[position].lane.rawValue] += bytes
            flight.last = position
            flight.lastID = batch[position].id ?? flight.lastID
            largest = max(largest, bytes)
            if position == batch.count - 1 || flight.bytes.wrappedSum() >= flightBytes {
                launched.append(exchange(&flight, with: Flight(sentAt: now)))
            }
        }
        // An entry of another lane may meet only the end of what is in flight, so its latency says little about those bytes.
        let fullest = taken.max()
        let lane = taken.indices.last { taken[$0] == fullest } ?? 0
        if let place = launched.lastIndex(where: { $0.bytes[lane] > 0 }) {
            // Each lane may always have the minimum, or one entry.
            launched[place].probe = ProposalWindow.Load(
                bytes: taken.wrappedSum(), isLight: fullest <= max(window.bounds.minimum, largest),
                sendingTime: now - inFlightSince)
        }
        batch.removeAll(keepingCapacity: batch.capacity <= 1_024)
        batchBytes = 0
    }

    /// `flight` is over. `now` is nil if it may have been lost, and so says nothing about the latency.
    mutating func land(_ flight: Flight, now: Int64?) {
        taken &-= flight.bytes
        invariant(taken.min() >= 0, "a flight has landed twice")
        inFlightSince = max(inFlightSince, flight.sentAt)
        guard let now else { return }
        for lane in movedAt.indices where flight.bytes[lane] > 0 { movedAt[lane] = now }
        guard let probe = flight.probe else { return }
        window.noteLatency(now - flight.sentAt, of: probe, now: now)
    }

    /// Takes out what has timed out, and returns how many of those were other members'. Nothing does in a lane that has moved
    /// within `timeout`.
    mutating func expire(now: Int64, timeout: Int64) -> Int {
        let isStill = movedAt .<= now - timeout
        var forwarded = removeFromBatch { isStill[$0.lane.rawValue] && now >= $0.deadline }.count { $0.id == nil }
        for lane in lines.indices where isStill[lane] {
            while let waiting = lines[lane].queue.oldest, now >= waiting.item.deadline {
                lines[lane].queue.removeOldest()
                noteLeft(waiting)
                if waiting.item.id == nil { forwarded += 1 }
            }
        }
        return forwarded
    }

    /// Takes out those of the requests `ids` that Raft has not got, and returns them.
    mutating func withdraw(_ ids: Set<UInt64>) -> [UInt64] {
        func isNamed(_ item: Item) -> Bool { item.id.map(ids.contains) ?? false }
        var gone = removeFromBatch(where: isNamed)
        for lane in lines.indices {
            for waiting in lines[lane].queue.removeAll(where: { isNamed($0.item) }) {
                noteLeft(waiting)
                gone.append(waiting.item)
            }
        }
        return gone.compactMap(\.id)
    }

    private mutating func removeFromBatch(where isGone: (Item) -> Bool) -> [Item] {
        let gone = batch.filter(isGone)
        for item in gone {
            taken[item.lane.rawValue] -= item.data.count
            batchBytes -= item.data.count
        }
        batch.removeAll(where: isGone)
        return gone
    }
}
