import EtcdDataDirectory
import EtcdInvariants
import EtcdLineage
import EtcdMembership
import EtcdRaftMessages

/// The damaged member's side of a repair: whom it asks for a store and when, and which store it takes.
///
/// Meanwhile the member takes no part in Raft. To the others it is down, so nothing that it has promised can change. Its owner
/// repeats ``next()`` and ``take(_:)`` until a snapshot arrives that this ``accepts(_:)``, calls ``install(_:)``,
/// and opens the member as after any stop.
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
        /// Nothing shows that the cluster's store continues this member's history, so a person has to decide.
        case undecided(Lineage.Relation)
        /// The repair is over, since the database may be used again.
        case released
        /// The repair is over, since the member was removed from its cluster.
        case removed
    }

    /// The timeout of a request, and the pause between two of them, in milliseconds. A request is answered from memory.
    package static let timeout: Int64 = 2_000
    private static let pollPause: Int64 = 200
    /// A corrupt file is read again after this many fruitless requests, and then less and less often, since it may be large.
    private static let rereadPeriods = 16...4_096

    package private(set) var directory: DamagedDirectory
    /// Why a person has to decide, by the last leader that has answered.
    package var undecided: Lineage.Relation? { directory.mark.relation }
    /// The peer URLs of the last answer, if that came from a leader whose history continues this member's.
    package private(set) var provenLeader: [String]?
    private var request: StoreRequest
    private var pause: Int64
    /// The leader as it was named last. It may have joined after the end of this member's log.
    private var leader: [String] = []
    private var asksLeader = false
    private var position = 0
    private var asked: [String] = []
    /// The last member to call from an address that the directory does not know.
    private var caller: [String]?
    /// Requests since a leader last answered.
    private var misses = 0
    private var isAsking = false
    /// The indexes of the stores that were found fit to replace this member's.
    private var accepted: Set<UInt64> = []
    private var reread = (period: rereadPeriods.lowerBound, left: rereadPeriods.lowerBound)

    /// - Parameter number: a random number.
    package init(_ directory: DamagedDirectory, number: UInt64) {
        self.directory = directory
        request = StoreRequest(member: directory.memberID, repair: number, room: 0, lineage: directory.lineage)
        // A disk that spoils every store costs the cluster less and less: a second after 100 repairs, 25 after 500.
        pause = Int64(directory.damagedFiles * directory.damagedFiles / 10)
    }

    /// A member of the cluster has sent Raft's traffic. It is asked too if the known ones name no leader: all of those may have been
    /// replaced since this member's log ended.
    package mutating func noteCaller(at urls: [String]) {
        if !urls.isEmpty, !directory.peers.contains(urls) { caller = urls }
    }

    /// Whether each known member has had its chance to name the leader.
    private var lacksLeader: Bool { misses > 2 * directory.peers.count }

    package mutating func next() -> Step {
        invariant(!directory.peers.isEmpty, "a repair has nobody to ask")
        isAsking = true
        request.room = directory.room
        request.damage = directory.hasOwnWrites ? .ahead : directory.damage.kind
        request.isDecided = directory.decision == .giveWay
        asksLeader = !leader.isEmpty
        if !asksLeader { position += 1 }
        var peers = directory.peers
        if lacksLeader, let caller { peers.append(caller) }
        asked = asksLeader ? leader : peers[position % peers.count]
        return Step(pause: pause, urls: asked, request: request)
    }

    /// Takes the answer to the last step, nil if there was none.
    package mutating func take(_ offer: StoreOffer?) -> Obstacle? {
        invariant(isAsking, "a repair has got an answer without a request")
        isAsking = false
        let obstacle = follow(offer)
        if case .undecided(let relation) = obstacle {
            directory.mark.note(relation)
        } else if misses == 0 || request.isDecided {
            directory.mark.note(nil)
        }
        switch offer {
        case .comparing, .sending, .noRoom, .failed: provenLeader = asked
        default: provenLeader = nil
        }
        if obstacle != nil { reread.left -= 1 }
        guard obstacle != .removed, reread.left <= 0 || directory.decision == .keep else { return obstacle }
        reread.period = min(2 * reread.period, Self.rereadPeriods.upperBound)
        reread.left = reread.period
        return directory.releaseDatabase() ? .released : obstacle
    }

    private mutating func follow(_ offer: StoreOffer?) -> Obstacle? {
        pause = Self.pollPause
        let earlierMisses = misses
        misses = 0
        leader = asked
        switch offer {
        case .comparing, .sending: return nil
        case .noMajority: return .noMajority
        case .noRoom(let bytes): return .noRoom(needed: bytes, free: request.room)
        case .failed: return .transferFailed
        case .notAMember: return .notAMember
        case .removed: return .removed
        case .otherHistory(let relation): return .undecided(relation)
        case .notLeader(let named) where !asksLeader && !named.isEmpty:
            leader = named
            pause = 0
        case .notLeader, nil: leader = []
        }
        misses = earlierMisses + 1
        return lacksLeader ? .noLeader : nil
    }

    /// Whether `message` came with the store for this repair. Snapshots that Raft has sent were not compared with a majority.
    package func awaits(_ message: Message) -> Bool {
        guard let label = SnapshotLabel(message), label.repair == request.repair else { return false }
        return request.refusal(of: label.lineage) == nil
    }

    /// Whether the store that came with `message` may replace this member's, which takes reading both. A file with writes that the
    /// cluster lacks may be their only copy, so the member waits for a decision from then on.
    package mutating func accepts(_ message: Message) -> Bool {
        guard awaits(message), let index = message.snapshot?.metadata.index else { return false }
        let isFit =
            request.isDecided || !directory.hasOwnWrites && (try? directory.isCovered(bySnapshotAt: index)) == true
        if isFit { accepted.insert(index) }
        return isFit
    }

    /// Makes the store that came with `message` this member's, and returns where the old one is now, if there was one.
    package mutating func install(_ message: Message) throws(StartError) -> String? {
        guard awaits(message), let label = SnapshotLabel(message), let snapshot = message.snapshot else {
            throw StartError("the decision to give way was taken back")
        }
        invariant(accepted.contains(snapshot.metadata.index), "a store is installed that was not accepted")
        return try directory.install(snapshot, of: label.lineage)
    }
}
