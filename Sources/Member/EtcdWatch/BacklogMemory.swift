/// Counts the memory of the responses that wait for full streams. Watchers of the same events share one body.
struct BacklogMemory {
    /// About what a response takes besides its bytes.
    private static let overhead = 200

    private(set) var bytes = 0
    /// By the address of a body.
    private var uses: [UInt: Int] = [:]

    mutating func add(_ delivery: WatchDelivery) { count(delivery, 1) }
    mutating func remove(_ delivery: WatchDelivery) { count(delivery, -1) }

    private mutating func count(_ delivery: WatchDelivery, _ change: Int) {
        let address = delivery.body.withUnsafeBytes { UInt(bitPattern: $0.baseAddress) }
        let before = uses[address] ?? 0
        let after = before + change
        uses[address] = after > 0 ? after : nil
        bytes += change * (delivery.cold == nil ? 0 : delivery.coldBytes)
        bytes += change * (Self.overhead + delivery.head.count + (before == 0 || after == 0 ? delivery.body.count : 0))
    }
}
