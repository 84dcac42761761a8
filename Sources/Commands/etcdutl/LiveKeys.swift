import CEtcdShims

/// Counts the keys that exist after some changes. It borrows their bytes, which must outlive it.
///
/// A `Set` waits for memory at each insertion, which took half the time of `snapshot status`. This table with open addressing
/// prefetches the slots of a group of changes before it looks at them.
struct LiveKeys {
    private struct Slot {
        /// 0 in an empty slot.
        var digest: UInt = 0
        var key = UnsafeRawBufferPointer(start: nil, count: 0)
        var exists = false
    }

    /// A core keeps about this many fetches in flight.
    private static let groupSize = 16

    /// A power of two of them, at most three quarters in use.
    private var slots = [Slot](repeating: Slot(), count: 4 * groupSize)
    private var used = 0
    private var waiting: [Slot] = []

    mutating func note(_ key: UnsafeRawBufferPointer, exists: Bool) {
        // Seeded at random, so that no choice of keys makes them collide.
        var hasher = Hasher()
        hasher.combine(bytes: key)
        let change = Slot(digest: UInt(bitPattern: hasher.finalize()) | 1, key: key, exists: exists)
        slots.withUnsafeBufferPointer { etcd_prefetch($0.baseAddress?.advanced(by: home(of: change))) }
        waiting.append(change)
        if waiting.count == Self.groupSize { settle() }
    }

    mutating func count() -> Int {
        settle()
        return slots.count { $0.exists }
    }

    /// By the highest bits, so that a larger table is filled in order.
    private func home(of slot: Slot) -> Int { Int(slot.digest >> (UInt.bitWidth - slots.count.trailingZeroBitCount)) }

    private mutating func settle() {
        for change in waiting { store(change) }
        waiting.removeAll(keepingCapacity: true)
        guard used + Self.groupSize > slots.count / 4 * 3 else { return }
        let old = slots
        (slots, used) = ([Slot](repeating: Slot(), count: 2 * old.count), 0)
        for slot in old where slot.exists { store(slot) }
    }

    private mutating func store(_ change: Slot) {
        var index = home(of: change)
        while slots[index].digest != 0,
            slots[index].digest != change.digest || !slots[index].key.elementsEqual(change.key)
        {
            index = (index + 1) & (slots.count - 1)
        }
        if slots[index].digest == 0 { used += 1 }
        slots[index] = change
    }
}
