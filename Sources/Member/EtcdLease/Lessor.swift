import EtcdInvariants
import Synchronization

/// Owns the leases of a member: grants and revokes them as entries are applied, and on the primary tracks their expiry.
///
/// Every member holds the same leases, but only the lessor of the leader, the primary, has expiry times: on the others
/// a lease lasts until its revoke arrives through the log. The lessor has no clock; each call that needs the time is
/// given `now`, in milliseconds of a monotonic clock.
///
/// Two threads use it. One applies entries, and alone changes which leases and keys there are. The other owns Raft: it renews leases,
/// finds the expired ones and asks about them. A lock orders the two, which is never held while the store is read.
///
/// Memory per lease is a fixed row, an entry in a dictionary and one in a heap; grant, renew and revoke take O(log n).
/// No call looks at all leases except ``leases()``: a new primary plans the expiry of each of them in steps.
///
/// This is the place to begin reading the module. `LessorExpiry.swift` has what only the primary does, and
/// `LessorCheckpoint.swift` the recording of remaining TTLs.
package final class Lessor: @unchecked Sendable {
    /// The largest TTL that can be granted, in seconds, as in etcd.
    package static let maximumTTL: Int64 = 9_000_000_000
    /// The maximum number of leases that should be revoked in a second; expiries of a new primary are spread to stay
    /// below it.
    package static let revokesPerSecond = 1000

    /// The maximum number of checkpoints that should be recorded in a second.
    package static let checkpointsPerSecond = 1000

    /// A lease. The row of a revoked lease is used again.
    struct Row {
        var id: Int64
        var ttl: Int64
        /// Seconds left at the last checkpoint, 0 when there was none.
        var remainingTTL: Int64
        /// When the lease expires, in milliseconds, if it was set in this `primaryTerm`; see ``Lessor/expiry(of:)``.
        var expiry: Int64
        var primaryTerm: UInt32
        var keys: LeasedKeys
    }

    /// The expiry of a lease that only its revoke ends.
    static let forever = Int64.max

    /// The size of a generation of ended leases: a minute of expiries at the highest rate. Their holders soon learn of it.
    private static let rememberedEnds = 1 << 16

    /// What this lessor was made with.
    package let configuration: LeaseConfiguration
    private let storage: any LeaseStorage
    var rows: [Row] = []
    private var freeSlots: [Int32] = []
    var slots: [Int64: Int32] = [:]
    /// Held while either thread changes what the other may read, and while it reads what the other may change.
    let changing = Mutex(())
    private var owners = KeyOwners()
    /// Whether an entry has attached or detached a key, and may not be done.
    private var isWithinEntry = false
    /// When each lease is to be revoked, or to be revoked again.
    var expiries = DeadlineHeap()
    /// When the remaining TTL of each long lease is to be recorded.
    var checkpoints = DeadlineHeap()
    /// How many checkpoints of a lease this primary has handed out that are not applied yet, and the least that they leave it.
    var handedOut: [Int64: (count: Int, leastTTL: Int64)] = [:]
    /// The leases that have ended under this primary, in two generations.
    var ended: (recent: Set<Int64>, older: Set<Int64>) = ([], [])
    /// Whether this lessor decides about expiry.
    package internal(set) var isPrimary = false
    /// How often this lessor has become the primary.
    var primaryTerm: UInt32 = 0
    /// When it last became the primary, and the extra time that it then gave all leases.
    var promotion: (at: Int64, extend: Int64) = (0, 0)
    /// The planning of expiries that is still to be done since then; nil when it is complete.
    var planning: ExpiryPlanning?
    /// Whether the remaining TTL of long leases is recorded through the log (etcd's feature `LeaseCheckpoint`).
    package var recordsCheckpoints = false {
        didSet { if recordsCheckpoints != oldValue { changing.withLock { _ in planCheckpoints() } } }
    }

    /// A lessor without leases that is not the primary.
    package init(configuration: LeaseConfiguration, storage: any LeaseStorage) {
        self.configuration = configuration
        self.storage = storage
    }

    /// The number of leases.
    package var count: Int { slots.count }

    /// A hash of the leases' ids, by which members compare them. TTLs depend on each member's minimum.
    package private(set) var digest: UInt64 = 0

    /// Adds `id` to the digest, or takes it out. It is mixed first, since consecutive ids would cancel each other.
    private func toggleInDigest(_ id: Int64) {
        let product = UInt64(bitPattern: id).multipliedFullWidth(by: 0x9e37_79b9_7f4a_7c15)
        digest ^= (product.high ^ product.low) &* 0xbf58_476d_1ce4_e5b9
    }

    /// Whether there is a lease `id`, for the thread that applies entries.
    package func contains(_ id: Int64) -> Bool { slots[id] != nil }

    /// Whether this primary has seen the lease `id` end. Any other that it lacks may be one that a successor has granted.
    /// Any thread.
    package func hasEnded(_ id: Int64) -> Bool {
        changing.withLock { _ in !contains(id) && (ended.recent.contains(id) || ended.older.contains(id)) }
    }

    /// Replaces all leases by the stored `records`, without keys and without expiry.
    ///
    /// The keys are attached one by one as the store finds them; ``promote(extend:now:)`` sets the expiries.
    package func restore(_ records: some Sequence<(key: [UInt8], value: [UInt8])>) throws(LeaseRecordError) {
        rows = []
        freeSlots = []
        slots = [:]
        owners = KeyOwners()
        digest = 0
        demote()
        for (key, value) in records {
            let record = try LeaseRecord(key: key, value: value)
            guard slots[record.id] == nil else { throw LeaseRecordError(key: key, reason: .duplicate) }
            insert(id: record.id, ttl: max(record.ttl, configuration.minimumTTL), remainingTTL: record.remainingTTL)
        }
    }

    /// Grants a lease of `ttl` seconds and returns the TTL it got, which is at least the minimum.
    ///
    /// The caller has chosen the id: 0 means none and is refused.
    @discardableResult
    package func grant(id: Int64, ttl: Int64, now: Int64) throws(LeaseError) -> Int64 {
        guard id != 0 else { throw .leaseNotFound(id) }
        guard ttl <= Self.maximumTTL else { throw .ttlTooLarge(ttl) }
        guard slots[id] == nil else { throw .leaseExists(id) }
        let granted = max(ttl, configuration.minimumTTL)
        changing.withLock { _ in
            let slot = insert(id: id, ttl: granted, remainingTTL: 0)
            store(slot)
            if isPrimary { start(slot, now: now) }
        }
        return granted
    }

    /// Ends a lease and returns its keys in order, for the store to delete in one revision.
    ///
    /// The keys are no longer attached when this returns.
    package func revoke(id: Int64) throws(LeaseError) -> [[UInt8]] {
        let keys = try keys(of: id).sorted()
        end(id: id)
        return keys
    }

    /// Ends a lease whose keys are deleted, or will be before anything else happens.
    package func end(id: Int64) {
        guard let slot = slots[id] else { return }
        let keys = changing.withLock { _ in
            (slots[id], rows[Int(slot)].id) = (nil, 0)
            expiries.remove(slot: slot)
            checkpoints.remove(slot: slot)
            if isPrimary {
                if ended.recent.count == Self.rememberedEnds { ended = ([], ended.recent) }
                ended.recent.insert(id)
            }
            return exchange(&rows[Int(slot)].keys, with: LeasedKeys())
        }
        toggleInDigest(id)
        for key in keys { forget(LeasedKey(bytes: key), of: id) }
        freeSlots.append(slot)
        storage.delete(id: id)
    }

    /// The keys of a lease as they are now.
    package func keys(of id: Int64) throws(LeaseError) -> LeasedKeys {
        guard let slot = slots[id] else { throw .leaseNotFound(id) }
        return changing.withLock { _ in rows[Int(slot)].keys }
    }

    /// The keys of a lease, none if it does not exist. Any thread.
    package func copyOfKeys(of id: Int64) -> [[UInt8]] {
        changing.withLock { _ in slots[id].map { Array(rows[Int($0)].keys) } ?? [] }
    }

    /// The same, but nil while an entry has changed some keys of leases and may change more. A client must not see half of it.
    package func keysBetweenEntries(of id: Int64) -> LeasedKeys? {
        changing.withLock { _ in isWithinEntry ? nil : slots[id].map { rows[Int($0)].keys } ?? LeasedKeys() }
    }

    /// An entry is applied in full.
    package func entryEnded() { if isWithinEntry { changing.withLock { _ in isWithinEntry = false } } }

    /// Whether the lease exists, on any thread.
    package func isKnown(_ id: Int64) -> Bool { changing.withLock { _ in slots[id] != nil } }

    /// The number of its keys, on any thread.
    package func keyCount(of id: Int64) -> Int {
        changing.withLock { _ in slots[id].map { rows[Int($0)].keys.count } ?? 0 }
    }

    /// Attaches `key` to lease `id`, and detaches it from `earlier`, the lease that it was attached to before, 0 for
    /// none.
    package func attach(id: Int64, key: [UInt8], earlier: Int64 = 0) throws(LeaseError) {
        guard let slot = slots[id] else { throw .leaseNotFound(id) }
        if earlier == id { return }
        if earlier != 0 { detach(key: key, from: earlier) }
        changing.withLock { _ in
            isWithinEntry = true
            rows[Int(slot)].keys.insert(LeasedKey(bytes: key))
        }
        owners[LeasedKey(bytes: key)] = id
    }

    /// Detaches `key` from lease `id`, if it is attached to it.
    package func detach(key: [UInt8], from id: Int64) {
        guard let slot = slots[id] else { return }
        changing.withLock { _ in
            isWithinEntry = true
            rows[Int(slot)].keys.remove(LeasedKey(bytes: key))
        }
        forget(LeasedKey(bytes: key), of: id)
    }

    private func forget(_ key: LeasedKey, of id: Int64) {
        if owners[key] == id { owners[key] = nil }
    }

    /// The lease that `key` is attached to, if any.
    package func lease(of key: [UInt8]) -> Int64? { owners[LeasedKey(bytes: key)] }

    /// The TTLs of a lease and, when `keys` asks for them, its keys.
    package func timeToLive(id: Int64, now: Int64, keys: Bool) throws(LeaseError) -> LeaseTimeToLive {
        try changing.withLock { _ throws(LeaseError) in
            guard let slot = slots[id] else { throw .leaseNotFound(id) }
            let row = rows[Int(slot)]
            let remaining = isPrimary ? max(0, expiry(of: row) - now) / 1000 : row.ttl
            return LeaseTimeToLive(grantedTTL: row.ttl, remainingTTL: remaining, keys: keys ? row.keys.sorted() : [])
        }
    }

    /// All leases, the one that expires first at the front. Any thread.
    package func leases() -> [Int64] {
        // In the order of the rows, which is nearly that of the grants, there is little to sort.
        var found = changing.withLock { _ in rows.compactMap { $0.id == 0 ? nil : (expiry(of: $0), $0.id) } }
        found.sort { $0 < $1 }
        return found.map(\.1)
    }

    /// Writes the lease in `slot` to the storage.
    func store(_ slot: Int32) {
        let row = rows[Int(slot)]
        let record = LeaseRecord(id: row.id, ttl: row.ttl, remainingTTL: row.remainingTTL)
        storage.put(id: row.id, record: record.encoded())
    }

    @discardableResult
    private func insert(id: Int64, ttl: Int64, remainingTTL: Int64) -> Int32 {
        let row = Row(
            id: id, ttl: ttl, remainingTTL: remainingTTL, expiry: Self.forever, primaryTerm: 0, keys: LeasedKeys())
        let slot: Int32
        if let free = freeSlots.popLast() {
            slot = free
            rows[Int(slot)] = row
        } else {
            invariant(rows.count < Int32.max, "a lessor holds fewer than 2^31 leases")
            slot = Int32(rows.count)
            rows.append(row)
        }
        slots[id] = slot
        toggleInDigest(id)
        return slot
    }
}

/// The times of a lease as a lessor knows them.
package struct LeaseTimeToLive: Equatable, Sendable {
    /// The TTL that was granted, in seconds.
    package var grantedTTL: Int64
    /// The whole seconds left; the granted TTL when the lessor is not the primary and knows no expiry.
    package var remainingTTL: Int64
    /// The attached keys in order; empty when they were not asked for.
    package var keys: [[UInt8]]

    /// The times of a lease, in seconds, and its keys.
    package init(grantedTTL: Int64, remainingTTL: Int64, keys: [[UInt8]]) {
        self.grantedTTL = grantedTTL
        self.remainingTTL = remainingTTL
        self.keys = keys
    }
}
