import EtcdApplier
import EtcdConsensus
import EtcdMemberCore
import EtcdMembership
import Synchronization

/// Values that the threads of the member's two loops keep current, so that others can read them without asking.
final class MemberStatus: Sendable {
    let memberID: UInt64
    let clusterID: UInt64
    let term = Atomic<UInt64>(0)
    let leader = Atomic<UInt64>(0)
    let appliedIndex = Atomic<UInt64>(0)
    let committedIndex = Atomic<UInt64>(0)
    let leaderChanges = Atomic<UInt64>(0)
    let databaseBytes = Atomic<Int>(0)
    let databaseBytesInUse = Atomic<Int>(0)
    let pendingProposals = Atomic<Int>(0)
    let failedProposals = Atomic<UInt64>(0)
    let slowReadRounds = Atomic<UInt64>(0)
    let failedReadRounds = Atomic<UInt64>(0)
    let lateHeartbeats = Atomic<UInt64>(0)
    let expiredLeases = Atomic<UInt64>(0)
    /// Whether the NOSPACE alarm is raised.
    let isOutOfSpace = Atomic<Bool>(false)
    /// Whether the CORRUPT alarm is raised.
    let isCorrupt = Atomic<Bool>(false)
    /// Whether damage was found in this member's database.
    let isDamaged = Atomic<Bool>(false)
    /// Whether it refuses clients because its store differs from another member's.
    let isDisputed = Atomic<Bool>(false)
    /// Whether this member is a learner.
    let isLearner = Atomic<Bool>(false)
    /// How many members vote.
    let voters = Atomic<Int>(0)
    /// Whether this member has, at some time since its start, been the leader or been connected to more voters than a quorum needs.
    let hasRejoined = Atomic<Bool>(false)
    /// Whether no key has ever been written.
    let isUnused = Atomic<Bool>(true)
    /// Whether a linearizable read may take the published view without asking, as of the last turn.
    let readsAtOnce = Atomic<Bool>(false)
    private let clusterVersionNumber = Atomic<Int>(0)
    private let lastRequestID: Atomic<UInt64>

    var alarms: AlarmsInForce {
        [isOutOfSpace.load(ordering: .relaxed) ? .noSpace : [], isCorrupt.load(ordering: .relaxed) ? .corrupt : []]
    }

    /// The cluster's version; nil while it has none.
    var clusterVersion: ClusterVersion? {
        get {
            let number = clusterVersionNumber.load(ordering: .relaxed)
            return number == 0 ? nil : ClusterVersion(number >> 16, number & 0xffff)
        }
        set { clusterVersionNumber.store(newValue.map { $0.major << 16 | $0.minor } ?? 0, ordering: .relaxed) }
    }

    init(memberID: UInt64, clusterID: UInt64, requestIDs: RequestIDs) {
        self.memberID = memberID
        self.clusterID = clusterID
        lastRequestID = Atomic(requestIDs.current)
    }

    /// A new id for a client's request.
    func nextRequestID() -> UInt64 {
        lastRequestID.wrappingAdd(RequestIDs.Series.clients.stride, ordering: .relaxed).newValue
    }
}
