import EtcdDisk
import Synchronization

/// What was lately found in the system's cache. Asking costs a system call, and what was just read is the last to be evicted. These
/// are hints, which any thread may use.
package final class Residency: @unchecked Sendable {
    /// Room for the upper levels of any tree. What is pushed out is only asked about again.
    private static let slotBits: UInt64 = 12
    private static let multiplier: UInt64 = 0x9e37_79b9_7f4a_7c15

    private let period = Atomic<UInt64>(0)
    private let slots = UnsafeMutablePointer<Atomic<UInt64>>.allocate(capacity: 1 << slotBits)

    init() { for slot in 0..<1 << Self.slotBits { (slots + slot).initialize(to: Atomic(0)) } }

    deinit { slots.deallocate() }

    /// Forgets all. Until the first call nothing is asked, as suits a program whose threads may wait for the disk.
    package func beginPeriod() { period.wrappingAdd(1, ordering: .relaxed) }

    /// The result of `ask`, unless that was true for `subject` in this period. A subject is a page, or the hash of a whole read.
    package func isCached(_ subject: UInt64, ask: () -> Bool) -> Bool {
        let period = period.load(ordering: .relaxed)
        guard period > 0 else { return true }
        let mark = (subject &+ period &* Self.multiplier) &* Self.multiplier
        let slot = slots + Int(mark >> (64 - Self.slotBits))
        if slot.pointee.load(ordering: .relaxed) == mark { return true }
        guard ask() else { return false }
        slot.pointee.store(mark, ordering: .relaxed)
        return true
    }
}

extension Bucket {
    package var residency: Residency { transaction.database.residency }

    /// Whether `key` can be looked up without waiting for the disk. Asking does not wait either. Damage is left for the lookup to
    /// report.
    package func isCached(_ key: UnsafeRawBufferPointer) -> Bool {
        guard header.inline == nil else { return true }
        let residency = residency
        var id = header.root
        for _ in 0..<BoltLimit.treeDepth where id < space.pageCount {
            guard residency.isCached(id, ask: { space.isCached(page: id) }) else { return false }
            guard let page = try? space.unverifiedPage(id), !page.isLeaf,
                let index = try? page.childIndex(for: ByteView(key))
            else { break }
            id = page.child(index)
        }
        return true
    }
}

extension PageSpace {
    /// With the pages that it overflows into.
    fileprivate func isCached(page: UInt64) -> Bool {
        guard mapping.isCached(bytes(pageSize, from: page)) else { return false }
        guard let count = try? unverifiedPage(page).byteCount, count > pageSize else { return true }
        return mapping.isCached(bytes(count, from: page))
    }

    /// The offsets of up to `count` bytes.
    func bytes(_ count: Int, from page: UInt64) -> Range<Int> {
        let start = Int(page) * pageSize
        return start..<min(start + count, Int(pageCount) * pageSize)
    }
}
