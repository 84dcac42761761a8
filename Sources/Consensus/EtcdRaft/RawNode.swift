import EtcdInvariants
import EtcdRaftMessages

/// One member of a Raft group, driven by its owner: a pure state machine without clock, thread, disk or network.
///
/// The owner calls ``tick()`` at regular intervals and ``step(_:)`` with the messages of other members. Whenever
/// ``hasReady`` is true, it takes ``ready()``, does what that says and calls ``advance()``. All calls come from one
/// thread at a time.
///
/// This is the place to begin reading the module. The algorithm itself is in `Replica` and its extensions, by concept:
/// `Election.swift`, `Leader.swift`, `Follower.swift`, `Replication.swift` and so on.
public final class RawNode {
    let replica: Replica
    private let asynchronous: Bool
    private var previousSoftState: SoftState
    private var previousHardState: HardState
    /// The messages that this member sends itself once a ``Ready`` is done.
    private var stepsOnAdvance: [Message] = []

    /// A member with the log and state of `storage`.
    /// - Throws: ``ConfigurationError`` if the settings contradict themselves.
    public init(_ configuration: Configuration, storage: any LogStorage) throws(ConfigurationError) {
        try configuration.validate()
        replica = Replica(configuration, storage: storage)
        asynchronous = configuration.asynchronousStorageWrites
        previousSoftState = replica.softState
        previousHardState = replica.hardState
    }

    /// Advances the logical clock by one tick.
    public func tick() {
        if damage == nil { replica.tick() }
    }

    /// Starts an election now.
    public func campaign() { stepLocal(Message(type: .hup)) }

    /// Proposes `proposals` in one message: each becomes an entry, consecutive and in this order, or none does.
    /// - Throws: ``StepError/proposalDropped(_:)`` if there is no leader, or it accepts no proposals now.
    public func propose(_ proposals: [[UInt8]]) throws(StepError) {
        try replica.propose(proposals.map { Entry(data: $0) }, from: replica.id)
    }

    /// Proposes a change of one member and, if given, `follower` as the entry right after it. If the leader does not
    /// accept the change now, an empty entry takes its place before `follower`.
    public func proposeConfigurationChange(
        _ change: ConfigurationChange, followedBy follower: [UInt8]? = nil
    ) throws(StepError) {
        var entries = [Entry(type: .configurationChange, data: change.encoded())]
        if let follower { entries.append(Entry(data: follower)) }
        try replica.propose(entries, from: replica.id)
    }

    /// Proposes a change of several members.
    public func proposeConfigurationChange(_ change: ConfigurationChangeV2) throws(StepError) {
        // The empty change is written as no bytes at all.
        let isEmpty = change == ConfigurationChangeV2()
        let entry = Entry(type: .configurationChangeV2, data: isEmpty ? [] : change.encoded())
        try replica.propose([entry], from: replica.id)
    }

    /// Makes a committed change effective. To refuse one, the owner passes it with node ids of zero, which changes
    /// nothing.
    /// - Returns: The configuration that results, to be kept in snapshots.
    /// - Throws: ``ConfigurationChangeError`` if it contradicts the configuration, which then stays as it was.
    @discardableResult
    public func applyConfigurationChange(
        _ change: ConfigurationChangeV2
    ) throws(ConfigurationChangeError) -> ConfState {
        try replica.apply(change)
    }

    /// Takes a message from another member, or from a local thread.
    ///
    /// Messages from local threads are trusted, so the owner must not let another member's message claim to come from
    /// one.
    /// - Throws: ``StepError``; except for refused proposals it can be ignored. A member that was removed throws
    ///   `unknownPeer` for its own acknowledgements, too.
    public func step(_ message: Message) throws(StepError) {
        if damage != nil { return }
        let isFromThread = LocalThread.isLocal(message.from)
        if message.type.isLocal && !isFromThread { throw .localMessage }
        if message.type.isResponse && !isFromThread && !replica.tracker.ids.contains(message.from) {
            throw .unknownPeer
        }
        try replica.step(message)
    }

    /// Asks for the index at which a read with `context` is linearizable. The response comes in ``Ready/readStates``.
    /// If leadership is lost it never comes, and the owner has to ask again.
    public func readIndex(_ context: [UInt8]) {
        stepLocal(Message(type: .readIndex, entries: [Entry(data: context)]))
    }

    /// Asks the leader to transfer leadership to `member`.
    public func transferLeadership(to member: UInt64) { stepLocal(Message(type: .transferLeader, from: member)) }

    /// Steps down to a follower without a leader, in the same term; nothing happens unless this member leads.
    public func resign() { replica.resign() }

    /// Lets a follower forget its leader, so that it votes for another at once.
    public func forgetLeader() { stepLocal(Message(type: .forgetLeader)) }

    /// Ticks until the fixed part of the election timeout is over. The random part stays whole, however much had passed.
    package func skipToRandomDelay() {
        for _ in 0..<max(0, replica.settings.electionTicks - replica.electionElapsed) { tick() }
    }

    /// Reports that the last message to `member` was not delivered.
    public func reportUnreachable(_ member: UInt64) { stepLocal(Message(type: .unreachable, from: member)) }

    /// Reports whether the last snapshot reached `member`. Every snapshot must be reported, because nothing else is
    /// sent to that member until then.
    public func reportSnapshot(_ member: UInt64, succeeded: Bool) {
        stepLocal(Message(type: .snapshotStatus, from: member, reject: !succeeded))
    }

    /// `member` may have the entries up to `index` without the leader's knowledge. The next append asks it, which can save a
    /// snapshot; if it has not, it rejects that like any probe.
    package func probe(_ member: UInt64, after index: UInt64) { replica.probe(member, after: index) }

    /// Whether this leader has yet to find out where the log of `member` agrees with its own.
    package func isProbing(_ member: UInt64) -> Bool { replica.tracker[member]?.state == .probe }

    /// The index of a leader's snapshot that has replaced the log and is not installed yet, or 0.
    package var pendingSnapshotIndex: UInt64 { replica.log.unstable.snapshot?.metadata.index ?? 0 }

    /// Whether this member would campaign if it were told to.
    package var isPromotable: Bool { replica.isPromotable }

    /// Makes a leader's next heartbeats a round, as if a read waited, and returns its number. Numbers rise within a term.
    package func numberNextHeartbeats() -> UInt64 {
        replica.leadership.reads.wantsRound = true
        return replica.leadership.reads.round + 1
    }

    /// The last round of heartbeats that a quorum has answered in this term, or 0.
    package var confirmedRound: UInt64 {
        replica.leadership.reads.confirmedRound(own: replica.id, voters: replica.tracker.configuration.voters)
    }

    /// The entries after `index`, which must not be before the applied one, whether or not they are on this member's disk.
    package func entries(after index: UInt64) -> [Entry] {
        guard let entries = try? replica.log.entries(from: index + 1, maximumSize: .max) else {
            invariantFailure("entries that are not applied have left the log")
        }
        return entries
    }

    private func stepLocal(_ message: Message) {
        do throws(StepError) {
            try replica.step(message)
        } catch {
            invariantFailure("only proposals are refused, not \(message.type.name): \(error)")
        }
    }

    /// Sets how long this follower waits for its leader, for tests that need a certain member to campaign.
    /// - Parameter ticks: At least the configured election ticks.
    public func setRandomizedElectionTimeout(_ ticks: Int) { replica.randomizedElectionTimeout = ticks }
}

// MARK: - Ready

extension RawNode {
    /// Whether ``ready()`` has something to do.
    public var hasReady: Bool {
        if damage != nil { return false }
        let hardState = replica.hardState
        return replica.softState != previousSoftState
            || (!hardState.isEmpty && hardState != previousHardState)
            || replica.log.hasNextUnstableSnapshot
            || !replica.messages.isEmpty || !replica.messagesAfterAppend.isEmpty
            || replica.log.hasNextUnstableEntries
            || replica.log.hasNextCommitted(allowUnstable: !asynchronous)
            || !replica.readStates.isEmpty
    }

    /// The work to do now. Without asynchronous storage writes the owner must do it, and call ``advance()``, before the
    /// next call.
    public func ready() -> Ready {
        invariant(stepsOnAdvance.isEmpty, "two ready without a call of advance between them")
        let softState = replica.softState
        let hardState = replica.hardState
        let entries = Array(replica.log.unstable.nextEntries)
        var ready = Ready(
            softState: softState == previousSoftState ? nil : softState,
            hardState: hardState == previousHardState || hardState.isEmpty ? nil : hardState,
            readStates: replica.readStates, entries: entries, snapshot: replica.log.unstable.nextSnapshot,
            committedEntries: replica.log.nextCommitted(allowUnstable: !asynchronous),
            messages: exchange(&replica.messages, with: []),
            mustSync: !entries.isEmpty || hardState.vote != previousHardState.vote
                || hardState.term != previousHardState.term)
        if asynchronous {
            replica.addStorageMessages(to: &ready)
        } else {
            takeMessagesAfterAppend(into: &ready)
        }
        accept(ready)
        return ready
    }

    private func takeMessagesAfterAppend(into ready: inout Ready) {
        for message in replica.messagesAfterAppend {
            if message.to == replica.id {
                stepsOnAdvance.append(message)
            } else {
                ready.messages.append(message)
            }
        }
        if replica.needsAppendResponse(ready) { stepsOnAdvance.append(replica.appendResponse(to: ready)) }
        if !ready.committedEntries.isEmpty { stepsOnAdvance.append(replica.applyResponse(to: ready)) }
    }

    private func accept(_ ready: Ready) {
        if let softState = ready.softState { previousSoftState = softState }
        if let hardState = ready.hardState { previousHardState = hardState }
        replica.readStates = []
        replica.messagesAfterAppend = []
        replica.log.acceptUnstable()
        if let last = ready.committedEntries.last {
            replica.log.acceptApplying(
                to: last.index, size: ready.committedEntries.encodedSize, allowUnstable: !asynchronous)
        }
    }

    /// Reports that the work of the last ``ready()`` is done: stored, sent and applied.
    public func advance() {
        invariant(!asynchronous, "advance must not be called with asynchronous storage writes")
        let steps = stepsOnAdvance
        stepsOnAdvance = []
        for message in steps {
            do throws(StepError) {
                try replica.step(message)
            } catch {
                invariantFailure("a member refused its own \(message.type.name): \(error)")
            }
        }
    }
}
