import EtcdAPI
import EtcdInvariants

/// How many renewals are under way at once. Further ones wait, in flow control.
package struct KeepAliveLimits: Sendable {
    /// On one stream. It bounds the memory for responses that wait for an earlier one.
    package var stream = 1_000
    /// With so many on all streams of an event loop, a new one would notice: they are a few milliseconds of work for each thread
    /// that they pass. Each stream then has one under way, as in etcd.
    package var crowd = 20_000

    package init() {}

    /// For how long responses wait behind another lease's: up to twice this. A holder of the shortest TTL has an election timeout left
    /// when it renews.
    package static func holdMilliseconds(election: Int64) -> Int64 { election / 4 }
}

/// The unanswered renewals of one `LeaseKeepAlive` stream. They are pipelined, and responses keep their order, as etcd's do.
///
/// One that takes long must not cost the stream's other leases, so their responses then pass it, as they may in etcd's gRPC proxy. An
/// error names no lease, and always keeps its place.
package struct KeepAliveQueue<Request> {
    package typealias Response = Result<[UInt8], EtcdError>
    /// A response to send now. The TTL of one that `hasWaited` has been running, so its lease is to be renewed again.
    package typealias Due = (lease: Int64, request: Request, response: Response, hasWaited: Bool)

    private let limits: KeepAliveLimits
    private var waiting: [Int: (lease: Int64, request: Request, response: Response?)] = [:]
    /// From the first that waits to the last.
    private var positions = 0..<0
    private var heldResponses = 0
    /// While the timer runs, the end of ``positions`` at its start.
    private var timed: Int?

    package init(_ limits: KeepAliveLimits = KeepAliveLimits()) { self.limits = limits }

    package var isEmpty: Bool { waiting.isEmpty }

    /// Whether to read another renewal, while all streams together have `underWay`.
    package func hasRoom(underWay: Int) -> Bool { waiting.count < (underWay >= limits.crowd ? 1 : limits.stream) }

    /// Returns the position of `request` in the stream.
    package mutating func add(_ request: Request, for lease: Int64) -> Int {
        let position = positions.upperBound
        waiting[position] = (lease, request, nil)
        positions = positions.lowerBound..<position + 1
        return position
    }

    package mutating func finish(_ position: Int, with response: Response) -> [Due] {
        invariant(waiting[position].map { $0.response == nil } == true, "a renewal is answered twice")
        waiting[position]?.response = response
        heldResponses += 1
        var due: [Due] = []
        while let first = positions.first, waiting[first].map({ $0.response != nil }) ?? true {
            release(positions.removeFirst(), hasWaited: first > position, to: &due)
        }
        return due
    }

    /// Whether the owner must now start a timer for ``timerFired()``. To be asked after each call that returns responses.
    package mutating func startsTimer() -> Bool {
        guard timed == nil, heldResponses > 0 else { return false }
        timed = positions.upperBound
        return true
    }

    package mutating func timerFired() -> [Due] {
        guard let end = timed.take(), positions.lowerBound < end else { return [] }
        var (due, unanswered): ([Due], Set<Int64>) = ([], [])
        for (position, renewal) in waiting.sorted(by: { $0.key < $1.key }) {
            switch renewal.response {
            case nil: unanswered.insert(renewal.lease)
            case .success: if !unanswered.contains(renewal.lease) { release(position, hasWaited: true, to: &due) }
            case .failure: return due
            }
        }
        return due
    }

    private mutating func release(_ position: Int, hasWaited: Bool, to due: inout [Due]) {
        guard case (let lease, let request, let response?)? = waiting.removeValue(forKey: position) else { return }
        heldResponses -= 1
        due.append((lease, request, response, hasWaited))
    }
}
