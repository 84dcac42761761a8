import EtcdInvariants

/// How many renewals are under way at once. Further ones wait, in flow control.
package struct KeepAliveLimits: Sendable {
    /// On one stream. It bounds the memory for responses that wait for an earlier one.
    package var stream = 1_000
    /// With so many on all streams of an event loop, a new one would notice: they are a few milliseconds of work for each thread
    /// that they pass. Each stream then has one under way, as in etcd.
    package var crowd = 20_000

    package init() {}
}

/// The unanswered renewals of one `LeaseKeepAlive` stream. They are pipelined, and responses keep their order, as etcd's do.
package struct KeepAliveQueue<Request, Response> {
    private let limits: KeepAliveLimits
    private var waiting: [Int: (request: Request, response: Response?)] = [:]
    private var answered = 0

    package init(_ limits: KeepAliveLimits = KeepAliveLimits()) { self.limits = limits }

    package var isEmpty: Bool { waiting.isEmpty }

    /// Whether to read another renewal, while all streams together have `underWay`.
    package func hasRoom(underWay: Int) -> Bool { waiting.count < (underWay >= limits.crowd ? 1 : limits.stream) }

    /// Returns the position of `request` in the stream.
    package mutating func add(_ request: Request) -> Int {
        let position = answered + waiting.count
        waiting[position] = (request, nil)
        return position
    }

    /// Returns the responses to send now. The TTL of one that `hasWaited` has been running, so its lease is to be renewed again.
    package mutating func finish(_ position: Int, with response: Response) -> [(Request, Response, hasWaited: Bool)] {
        invariant(waiting[position].map { $0.response == nil } == true, "a renewal is answered twice")
        waiting[position]?.response = response
        var due: [(Request, Response, hasWaited: Bool)] = []
        while case (let request, let response?)? = waiting[answered] {
            due.append((request, response, answered > position))
            waiting[answered] = nil
            answered += 1
        }
        return due
    }
}
