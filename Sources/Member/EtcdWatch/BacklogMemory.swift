/// Counts the memory of the responses that wait for full streams. Watchers of the same events share one body.
struct BacklogMemory {
    /// About what a response takes besides its bytes.
    private static let overhead = 200

    private(set) var bytes = 0
    /// By the address of a body, or of the events that will make it.
    private var uses: [UInt: Int] = [:]

    /// `change` is 1 for a response that begins to wait, and -1 for one that leaves.
    mutating func count(_ delivery: WatchDelivery, _ change: Int) {
        let address =
            delivery.cold.map { UInt(bitPattern: ObjectIdentifier($0)) }
            ?? delivery.body.withUnsafeBytes { UInt(bitPattern: $0.baseAddress) }
        let before = uses[address] ?? 0
        let after = before + change
        uses[address] = after > 0 ? after : nil
        let isOnly = before == 0 || after == 0
        bytes += change * (Self.overhead + (isOnly ? delivery.charge : delivery.head.count))
    }
}
