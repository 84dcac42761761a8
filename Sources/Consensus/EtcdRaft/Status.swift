import EtcdRaftMessages

/// A member's basic status.
public struct BasicStatus: Sendable {
    public var id: UInt64
    public var hardState: HardState
    public var softState: SoftState
    /// The highest index that the state machine reported applied.
    public var applied: UInt64
    /// The index of the last entry, stored or not.
    public var lastIndex: UInt64
    /// The target of the leadership transfer in progress, or 0.
    public var leadTransferee: UInt64
}

/// A member's status and configuration; on a leader, also the members' progress.
public struct Status: Sendable {
    public var basic: BasicStatus
    public var configuration: MembershipConfiguration
    /// Empty unless this member leads.
    public var progress: [UInt64: Progress]
}

extension RawNode {
    /// The member's term.
    public var term: UInt64 { replica.term }
    /// The leader's id, or 0.
    public var leader: UInt64 { replica.leader }
    /// The index of the last committed entry.
    public var committedIndex: UInt64 { replica.log.committed }

    /// The member's state without its view of the others, which is cheaper.
    public var basicStatus: BasicStatus {
        BasicStatus(
            id: replica.id, hardState: replica.hardState, softState: replica.softState, applied: replica.log.applied,
            lastIndex: replica.log.lastIndex, leadTransferee: replica.leadership.transferee)
    }

    /// ``BasicStatus/leadTransferee``, for callers that ask in every turn.
    package var leadTransferee: UInt64 { replica.leadership.transferee }

    public var status: Status {
        Status(
            basic: basicStatus, configuration: replica.tracker.configuration,
            progress: replica.role == .leader ? replica.tracker.progress : [:])
    }
}
