internal import NIOCore

/// Exponential backoff with jitter, as in gRPC's "Connection Backoff Protocol".
struct Backoff {
    /// A restarted member is back in a fraction of a second, where gRPC would begin with a whole one.
    static let first = TimeAmount.milliseconds(50)
    /// A connection that lasted this long counts as having worked, which resets the backoff.
    static let lasting = TimeAmount.seconds(1)

    private let longest: TimeAmount
    private var pause = Self.first

    init(longest: TimeAmount) { self.longest = longest }

    mutating func reset() { pause = Self.first }

    mutating func next(_ surroundings: any Surroundings) -> TimeAmount {
        defer { pause = min(pause.scaled(by: 1.6), longest) }
        return pause.scaled(by: surroundings.jitter(0.8...1.2))
    }
}

extension TimeAmount {
    func scaled(by factor: Double) -> TimeAmount { .nanoseconds(Int64(Double(nanoseconds) * factor)) }
}
