import EtcdAPI
import EtcdInvariants

/// The entries that wait to be given to Raft, those of this member's clients and those that other members have forwarded, and the
/// bytes that are in flight after that.
///
/// Each ``Lane`` has a ``ProposalWindow``'s worth of room to itself, so a flood in one holds back nothing in another. What finds no
/// room waits in the lane's ``FairQueue``. Only entries that write different keys overtake each other (``WriteSet``).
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
        var sender: MemberLoop.Sender
        var writes: WriteSet
    }

    /// What limits proposals besides the window.
    struct Limits {
        /// The bytes that the backend has to commit, and how many it may have before large entries and all entries wait.
        var uncommitted = (bytes: 0, large: Int.max, all: Int.max)
        /// How many bytes of values may be in flight; the last entry may exceed it. The autopilot lowers it near the quota.
        var allowance = Int.max
    }

    /// Entries of one lane that were proposed together.
    struct Flight {
        var lane: Lane
        var bytes: Int
        /// The position of the last of them in their batch, and its id.
        var last: Int
        var lastID: UInt64?
        var sentAt: Int64
        /// Set for a batch's last flight in the fullest lane, whose latency is measured: all bytes that were in flight with it.
        var probe: (bytes: Int, isLight: Bool)?
    }

    /// A batch is cut into flights of this part of the window, so that its room comes back while the rest keeps the links busy.
    private static let flightsPerWindow = 4

    var window: ProposalWindow
    var limits = Limits()
    /// What has room, and goes to Raft together.
    private(set) var batch: [Item] = []
    private(set) var batchBytes = 0
    /// The flights of the last batch, in order. Kept here to save an allocation for each.
    private(set) var launched: [Flight] = []
    private var queues = Lane.allCases.map { _ in FairQueue<Waiting>() }
    /// Entries that come after one that waits and writes the same keys, in the order of their arrival.
    private var behind: [Waiting] = []
    private var writes = (queued: WriteSet(), behind: WriteSet())
    /// Of all in `queues` and `behind`.
    private(set) var queuedBytes = 0
    /// Of the flights that have landed, the one that was sent last.
    private var lastLanded = (sentAt: Int64.min, latency: Int64(0))
    /// By lane, the bytes of the batch and of the flights.
    private var taken = SIMD3<Int>()
    /// The bytes that a quorum has committed and this leader has yet to apply. They take no room in the log any more, but they are on
    /// their way into the backend.
    var unapplied = 0

    init(_ bounds: ProposalWindow.Bounds) { window = ProposalWindow(bounds) }

    /// Whether entries wait for room.
    var isHeldBack: Bool { queuedBytes > 0 }

    /// The ids of this member's requests that Raft has not got.
    var ids: [UInt64] { (batch + (queues.flatMap(\.elements) + behind).map(\.item)).compactMap(\.id) }

    mutating func add(_ item: consuming Item, from sender: MemberLoop.Sender) {
        invariant(!item.data.isEmpty, "an entry that waits has bytes to count")
        if !isHeldBack, fits(item) { return join(item) }
        queuedBytes += item.data.count
        let writes = WriteSet(entry: item.data)
        place(Waiting(item: item, sender: sender, writes: writes))
    }

    private mutating func place(_ waiting: Waiting) {
        let lane = waiting.item.lane.rawValue
        if writes.queued.meets(waiting.writes) || writes.behind.meets(waiting.writes) {
            writes.behind.add(waiting.writes)
            behind.append(waiting)
        } else if queues[lane].isEmpty, fits(waiting.item) {
            release(waiting)
        } else {
            writes.queued.add(waiting.writes)
            queues[lane].add(waiting, bytes: waiting.item.data.count, from: waiting.sender)
        }
    }

    private mutating func release(_ waiting: Waiting) {
        queuedBytes -= waiting.item.data.count
        join(waiting.item)
    }

    /// Moves what has room now into the batch, the small entries first; or all, with `ignoringRoom`.
    mutating func fill(ignoringRoom: Bool = false) {
        guard isHeldBack else { return }
        let before = queuedBytes
        for lane in queues.indices {
            while let waiting = queues[lane].first, ignoringRoom || fits(waiting.item) {
                queues[lane].removeFirst()
                writes.queued.remove(waiting.writes)
                release(waiting)
            }
        }
        guard queuedBytes < before else { return }
        writes.behind = WriteSet()
        for waiting in exchange(&behind, with: []) { if ignoringRoom { release(waiting) } else { place(waiting) } }
    }

    private func fits(_ item: borrowing Item) -> Bool {
        let inLane = taken[item.lane.rawValue]
        // An entry that is larger than the window goes alone.
        guard inLane == 0 || inLane + item.data.count <= window.size else { return false }
        let uncommitted = limits.uncommitted
        guard uncommitted.bytes + unapplied < (item.lane == .large ? uncommitted.large : uncommitted.all) else {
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
        // By lane, the place of the flight that is being filled.
        var open = SIMD3<Int>(repeating: -1)
        var largest = 0
        launched.removeAll(keepingCapacity: true)
        // From the end, since a flight is known by its last entry.
        for position in batch.indices.reversed() {
            let (lane, bytes) = (batch[position].lane, batch[position].data.count)
            if open[lane.rawValue] < 0 || launched[open[lane.rawValue]].bytes >= flightBytes {
                open[lane.rawValue] = launched.count
                launched.append(Flight(lane: lane, bytes: 0, last: position, lastID: batch[position].id, sentAt: now))
            }
            launched[open[lane.rawValue]].bytes += bytes
            largest = max(largest, bytes)
        }
        let inFlight = taken.wrappedSum()
        // The others may overtake the fullest lane in a leader's queue, so their latency says nothing about its bytes.
        let fullest = taken.max()
        if let place = launched.firstIndex(where: { taken[$0.lane.rawValue] == fullest }) {
            // Each lane may always have the minimum, or one entry.
            launched[place].probe = (inFlight, fullest <= max(window.bounds.minimum, largest))
        }
        launched.reverse()
        batch.removeAll(keepingCapacity: batch.capacity <= 1_024)
        batchBytes = 0
    }

    /// `flight` is over. `now` is nil if it was not applied, and so says nothing about the latency.
    mutating func land(_ flight: Flight, now: Int64?) {
        taken[flight.lane.rawValue] -= flight.bytes
        invariant(taken[flight.lane.rawValue] >= 0, "a flight has landed twice")
        guard let now else { return }
        let latency = now - flight.sentAt
        if let probe = flight.probe {
            // What was sent later and arrived sooner has overtaken it in the leader's queue, and shows what the way itself takes.
            let overtaken = lastLanded.sentAt > flight.sentAt ? lastLanded.latency : latency
            window.noteLatency(latency, bytes: probe.bytes, isLight: probe.isLight, fixedAtMost: overtaken, now: now)
        }
        if flight.sentAt >= lastLanded.sentAt { lastLanded = (flight.sentAt, latency) }
    }

    /// Takes out what has timed out, and returns how many of those were other members'.
    mutating func expire(now: Int64) -> Int {
        var forwarded = 0
        for item in batch where now >= item.deadline {
            taken[item.lane.rawValue] -= item.data.count
            batchBytes -= item.data.count
            if item.id == nil { forwarded += 1 }
        }
        batch.removeAll { now >= $0.deadline }
        var expired = behind.filter { now >= $0.item.deadline }
        for lane in queues.indices {
            for waiting in queues[lane].remove(where: { now >= $0.item.deadline }) {
                writes.queued.remove(waiting.writes)
                expired.append(waiting)
            }
        }
        guard !expired.isEmpty else { return forwarded }
        for waiting in expired {
            queuedBytes -= waiting.item.data.count
            if waiting.item.id == nil { forwarded += 1 }
        }
        writes.behind = WriteSet()
        for waiting in exchange(&behind, with: []) where now < waiting.item.deadline { place(waiting) }
        return forwarded
    }
}
