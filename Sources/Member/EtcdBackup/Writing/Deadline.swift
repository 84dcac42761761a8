/// The earliest time for which a decision has waited, and so when it is worth making again.
struct Deadline {
    private(set) var time = Int64.max

    /// Whether `deadline` has come. If not, it is remembered.
    mutating func isDue(_ deadline: Int64, now: Int64) -> Bool {
        if now < deadline { time = min(time, deadline) }
        return now >= deadline
    }
}
