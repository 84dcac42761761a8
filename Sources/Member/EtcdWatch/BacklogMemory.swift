/// Counts the memory of the responses that wait for full streams. Watchers of the same events share one body.
struct BacklogMemory {
    /// About what a response takes besides its bytes.
    private static let overhead = 200

    private(set) var bytes = 0
    /// By the address of a body, or of the events that will make it.
    private var uses: [UInt: Int] = [:]

    /// Returns whether no other response has its body.
    @discardableResult
    mutating func add(_ delivery: WatchDelivery) -> Bool { count(delivery, 1) }
    mutating func remove(_ delivery: WatchDelivery) { _ = count(delivery, -1) }

    private mutating func count(_ delivery: WatchDelivery, _ change: Int) -> Bool {
        let address =
            delivery.cold.map { UInt(bitPattern: ObjectIdentifier($0)) }
            ?? delivery.body.withUnsafeBytes { UInt(bitPattern: $0.baseAddress) }
        let before = uses[address] ?? 0
        let after = before + change
        uses[address] = after > 0 ? after : nil
        let isOnly = before == 0 || after == 0
        bytes += change * (Self.overhead + (isOnly ? delivery.charge : delivery.head.count))
        return isOnly
    }
}
