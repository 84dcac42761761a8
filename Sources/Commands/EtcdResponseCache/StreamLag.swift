/// Notices that the stream of the cache's watches is behind, so that its silence about a key proves nothing. A member's response
/// to a progress request comes after all earlier events.
struct StreamLag {
    enum Verdict {
        case current
        case requestProgress
        case lags
    }

    /// Fewer bytes are one flow-control window, behind which nothing waits.
    private static let window = 64 << 10
    /// A member ignores a request while a new watch reads history, so there is a second.
    private static let maximumRequests = 2

    private var bytes = 0
    private var requests = 0

    /// About once a second, with the bytes that the stream has brought since the last time.
    mutating func tick(bytes more: Int) -> Verdict {
        bytes += more
        guard bytes >= Self.window else { return .current }
        requests += 1
        return requests > Self.maximumRequests ? .lags : .requestProgress
    }
}
