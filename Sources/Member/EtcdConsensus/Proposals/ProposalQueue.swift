import EtcdAPI
import EtcdInvariants

/// The entries that wait to be given to Raft: those of this member's clients, and those that other members have forwarded.
///
/// They leave in the order of their arrival, as there is room, so a caller that gives up on a write and corrects it never gets the first
/// value back. Only compactions, alarms, leases and logins do not wait: they are small, and may be what makes room.
struct ProposalQueue {
    struct Item {
        /// The id of this member's request; nil for another's.
        var id: UInt64?
        var data: [UInt8]
        var deadline: Int64
        /// When it came, by the owner's finer clock.
        var stamp: Int64

        var bytes: Int { data.count + UnappliedEntries.overhead }
    }

    /// What has room, and goes to Raft together.
    private(set) var batch: [Item] = []
    private(set) var batchBytes = 0
    /// What waits for room, the oldest first.
    private var line: ArraySlice<Item> = []
    /// Of the batch and the line together.
    private(set) var bytes = (own: 0, forwarded: 0)
    /// When a write last found room after it had waited.
    private var movedAt = Int64.min

    /// Whether entries wait for room.
    var isHeldBack: Bool { !line.isEmpty }

    /// The ids of this member's requests that Raft has not got.
    var ids: [UInt64] { (batch + line).compactMap(\.id) }

    static func neverWaits(_ kind: RaftRequestView.Kind?) -> Bool {
        switch kind {
        case .compaction, .leaseGrant, .leaseRevoke, .leaseCheckpoint, .alarm, .authenticate: true
        default: false
        }
    }

    /// Entries come in the order of their deadlines. `room` is the bytes that the batch may have; its last entry may exceed them.
    mutating func add(_ item: consuming Item, kind: @autoclosure () -> RaftRequestView.Kind?, room: Int) {
        count(item, times: 1)
        if line.isEmpty && batchBytes < room || Self.neverWaits(kind()) { join(item) } else { line.append(item) }
    }

    /// Moves what has room now into the batch.
    mutating func fill(room: Int, now: Int64) {
        guard isHeldBack, batchBytes < room else { return }
        while batchBytes < room, let first = line.first {
            // A slice would keep the entry's data until it next grows.
            line[line.startIndex].data = []
            line.removeFirst()
            join(first)
        }
        if line.isEmpty { line = [] }
        movedAt = now
    }

    private mutating func join(_ item: consuming Item) {
        batchBytes += item.bytes
        batch.append(item)
    }

    private mutating func count(_ item: borrowing Item, times: Int) {
        if item.id == nil { bytes.forwarded += times * item.bytes } else { bytes.own += times * item.bytes }
        invariant(bytes.own >= 0 && bytes.forwarded >= 0, "an entry has left the queue twice")
    }

    /// Raft has got the batch.
    mutating func launch() {
        for position in batch.indices { count(batch[position], times: -1) }
        batch.removeAll(keepingCapacity: batch.capacity <= 1_024)
        batchBytes = 0
    }

    /// Drops the forwarded entries that have timed out, and returns how many. None does while the queue has moved within `timeout`,
    /// since each write that is applied gives the later ones of its member more time.
    mutating func expireForwarded(now: Int64, timeout: Int64) -> Int {
        guard bytes.forwarded > 0, movedAt <= now - timeout else { return 0 }
        return remove { $0.id == nil && now >= $0.deadline }.count
    }

    /// Takes out those of the requests `ids` that Raft has not got, and returns them.
    mutating func withdraw(_ ids: Set<UInt64>) -> [UInt64] {
        remove { $0.id.map(ids.contains) ?? false }.compactMap(\.id)
    }

    private mutating func remove(where isGone: (Item) -> Bool) -> [Item] {
        let gone = batch.filter(isGone) + line.filter(isGone)
        guard !gone.isEmpty else { return [] }
        for item in gone { count(item, times: -1) }
        batch.removeAll(where: isGone)
        line = line.filter { !isGone($0) }[...]
        batchBytes = batch.reduce(0) { $0 + $1.bytes }
        return gone
    }
}
