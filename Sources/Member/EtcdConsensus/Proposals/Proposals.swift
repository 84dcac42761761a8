import EtcdAPI

extension ConsensusLoop {
    /// A request for the log.
    package struct Proposal: Sendable {
        package var id: UInt64
        package var kind: RaftRequestView.Kind
        /// The request, encoded as its log entry.
        package var entry: [UInt8]
        /// What the request counts against the quota; 0 when it takes no space.
        package var cost: Int
        /// The ticket by which the owner finds the waiting call.
        package var ticket: UInt32

        package init(id: UInt64, kind: RaftRequestView.Kind, entry: [UInt8], cost: Int, ticket: UInt32) {
            self.id = id
            self.kind = kind
            self.entry = entry
            self.cost = cost
            self.ticket = ticket
        }
    }

    /// Requests that arrived together.
    package struct Proposals: Sendable {
        /// Their origin within the owner, counted from 0; the responses go back there.
        package var origin: Int
        package var proposals: [Proposal]
        /// When the first of them arrived, by the owner's finer clock.
        package var arrival: Int64
        /// The ids of these or earlier requests whose callers have given up. Each still gets its ``Answer``.
        package var cancelled: [UInt64]

        package init(origin: Int, proposals: [Proposal], arrival: Int64, cancelled: [UInt64] = []) {
            self.cancelled = cancelled
            self.origin = origin
            self.proposals = proposals
            self.arrival = arrival
        }
    }

    /// The response to a ``Proposal``.
    package struct Answer: Sendable {
        package var ticket: UInt32
        package var kind: RaftRequestView.Kind
        package var reply: Result<[UInt8], EtcdError>
        /// ``RequestOutcome/remainder``, if `reply` has only the head of the response.
        package var remainder: (any AnyObject & Sendable)?
        /// When the request came and when it was proposed, by the owner's finer clock. A request that was not proposed has 0.
        package var arrival: Int64
        package var proposed: Int64
    }

    /// The responses of a turn by the origin of their requests.
    package struct Answers {
        package private(set) var byOrigin: [[Answer]] = []

        mutating func add(_ answer: Answer, to origin: Int) {
            while byOrigin.count <= origin { byOrigin.append([]) }
            byOrigin[origin].append(answer)
        }
    }
}
