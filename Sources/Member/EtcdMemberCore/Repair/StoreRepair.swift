import EtcdDataDirectory
import EtcdMembership
import EtcdRaftMessages

/// The damaged member's side of a repair: whom it asks for a store and when, and which store it takes.
///
/// Meanwhile the member takes no part in Raft. To the others it is down, so nothing that it has promised can change. Its owner
/// repeats ``next()`` and ``take(_:)`` until a snapshot arrives that this ``accepts(_:)``, has the ``directory`` install that, and opens the
/// member as after any stop.
package struct StoreRepair {
    /// Ask the member at `urls` after `pause` milliseconds.
    package struct Step {
        package var pause: Int64
        package var urls: [String]
        package var request: StoreRequest
    }

    /// Why no store is on its way.
    package enum Obstacle: Equatable, Sendable {
        /// No leader that can give a store has answered.
        case noLeader
        case noMajority
        case noRoom(needed: Int, free: Int)
        case transferFailed
        case notAMember
        /// The repair is over, since the member was removed from its cluster.
        case removed
    }

    /// The timeout of a request, and the pause between two of them, in milliseconds. A request is answered from memory.
    package static let timeout: Int64 = 2_000
    private static let pollPause: Int64 = 200

    package var directory: DamagedDirectory
    private var request: StoreRequest
    private var pause: Int64
    /// The leader as it was named last. It may have joined after the end of this member's log.
    private var leader: [String] = []
    private var asksLeader = false
    private var position = 0
    /// Requests since a leader last answered.
    private var misses = 0

    /// - Parameter number: a random number.
    package init(_ directory: DamagedDirectory, number: UInt64) {
        self.directory = directory
        request = StoreRequest(member: directory.memberID, repair: number, room: 0)
        // A disk that spoils every store costs the cluster less and less: a second after 100 repairs, 25 after 500.
        pause = Int64(directory.damagedFiles * directory.damagedFiles / 10)
    }

    package mutating func next() -> Step {
        request.room = directory.room
        asksLeader = !leader.isEmpty
        if !asksLeader { position += 1 }
        let urls = asksLeader ? leader : directory.peers[position % directory.peers.count]
        return Step(pause: pause, urls: urls, request: request)
    }

    /// Takes the answer to the last step, nil if there was none.
    package mutating func take(_ offer: StoreOffer?) -> Obstacle? {
        pause = Self.pollPause
        let earlierMisses = misses
        misses = 0
        if !asksLeader { leader = directory.peers[position % directory.peers.count] }
        switch offer {
        case .comparing, .sending: return nil
        case .noMajority: return .noMajority
        case .noRoom(let bytes): return .noRoom(needed: bytes, free: request.room)
        case .failed: return .transferFailed
        case .notAMember: return .notAMember
        case .removed: return .removed
        case .notLeader(let named) where !asksLeader && !named.isEmpty:
            leader = named
            pause = 0
        case .notLeader, nil: leader = []
        }
        misses = earlierMisses + 1
        // Each member has had its chance to name the leader.
        return misses > 2 * directory.peers.count ? .noLeader : nil
    }

    /// Whether `message` came with the store for this repair. Snapshots that Raft has sent were not compared with a majority.
    package func accepts(_ message: Message) -> Bool { message.type == .snapshot && message.context == request.context }
}
