/// What a loop does next when work that it has handed out ends with an `Outcome`, or when a pause is over.
package struct Continuations<Outcome> {
    private var waiting: [UInt64: (Outcome) -> Void] = [:]
    private var lastTicket: UInt64 = 0
    /// In the order of their ends.
    private var pauses: [(end: Int64, then: () -> Void)] = []
    /// Set when the member stops: nothing is tried again.
    package private(set) var isClosed = false

    package init() {}

    /// When the next pause ends.
    package var deadline: Int64 { pauses.isEmpty ? .max : pauses[0].end }

    /// The ticket under which `then` waits.
    package mutating func add(_ then: @escaping (Outcome) -> Void) -> UInt64 {
        lastTicket += 1
        waiting[lastTicket] = then
        return lastTicket
    }

    /// What waits under `ticket`; nil if it was taken before.
    package mutating func take(_ ticket: UInt64) -> ((Outcome) -> Void)? { waiting.removeValue(forKey: ticket) }

    package mutating func addPause(until end: Int64, then: @escaping () -> Void) {
        let place = pauses.lastIndex { $0.end <= end }.map { $0 + 1 } ?? 0
        pauses.insert((end, then), at: place)
    }

    /// The continuations of the pauses that are over.
    package mutating func takeDuePauses(now: Int64) -> [() -> Void] {
        guard now >= deadline else { return [] }
        let due = pauses.prefix { $0.end <= now }.map { $0.then }
        pauses.removeFirst(due.count)
        return due
    }

    /// The member stops. Returns all continuations, for which all work has ended with `failure`.
    package mutating func close(with failure: Outcome) -> [() -> Void] {
        let open = exchange(&self, with: Continuations())
        isClosed = true
        let failures: [() -> Void] = open.waiting.sorted { $0.key < $1.key }.map { _, then in { then(failure) } }
        return failures + open.pauses.map { $0.then }
    }
}
