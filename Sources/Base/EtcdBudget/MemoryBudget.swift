import EtcdInvariants

/// The one number that bounds what clients can make a member hold, and the parts that follow from it.
///
/// Each stage of a request has a part to itself. So no stage can take the memory that a later one needs to finish, and a full stage
/// only makes the one before it wait.
package struct MemoryBudget: Equatable, Sendable {
    package enum Part: String, CaseIterable, Sendable {
        /// Requests, from their first bytes until their responses.
        case requests
        /// Responses and events that are being built, or that clients have yet to read.
        case responses
        /// Events that are kept for watchers which lag.
        case events
        /// Writes that other members have forwarded.
        case peers
        /// Entries of the log: those that wait to be applied, and the last ones applied.
        case log
        /// Changes that `db` has yet to commit.
        case pages

        fileprivate var sixteenths: Int {
            switch self {
            case .requests, .responses: 4
            case .log: 3
            case .peers, .pages: 2
            case .events: 1
            }
        }
    }

    /// Below this, a part would not hold a few of the largest requests that etcd allows by default.
    package static let smallest = 64 << 20

    package let bytes: Int

    package init(bytes: Int) {
        invariant(Part.allCases.reduce(0) { $0 + $1.sixteenths } == 16, "the parts make up the budget")
        self.bytes = bytes
    }

    /// The default for a process that may use `memory` bytes. The other half is left to the index of keys and the cache of `db`.
    package init(forProcessMemory memory: Int) { self.init(bytes: max(Self.smallest, memory / 2)) }

    package subscript(part: Part) -> Int { bytes / 16 * part.sixteenths }
}
