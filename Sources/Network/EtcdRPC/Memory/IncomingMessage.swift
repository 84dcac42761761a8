/// The admission of a large message that is arriving, and the memory that it was granted.
struct IncomingMessage {
    enum Phase {
        /// No large message is arriving.
        case none
        /// The claim is not granted yet. What arrives is backlog.
        case waiting
        /// The client may send all of the message.
        case open
    }

    var phase = Phase.none
    /// The length that the message's prefix has announced; 0 for a small one.
    var length = 0
    /// Kept after the message is whole, until its call is answered.
    var claim: SharedBudget.Claim?

    /// How many of `count` bytes of the message the grant does not cover.
    func uncovered(_ count: Int) -> Int { phase == .waiting ? count : max(0, count - (claim?.bytes ?? 0)) }

    /// The granted memory, which somebody else holds from now on.
    mutating func takeGrant() -> SharedBudget.Claim? {
        complete()
        return claim.take()
    }

    /// The message is whole. If it has arrived as backlog, it has nothing to wait for any more.
    mutating func complete() {
        if phase == .waiting { claim = nil }
        (phase, length) = (.none, 0)
    }
}
