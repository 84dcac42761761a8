import EtcdInvariants

/// Gets the beginning and the end of everything in a turn that may wait for the database's file.
///
/// In between, the turn touches only the state machine, and another thread may call ``MemberLoop/standIn(_:at:stamp:)``. ``end()``
/// returns only when no such call is in progress.
package protocol StoreUse: AnyObject {
    func begin()
    func end()
}

extension MemberLoop.Event {
    /// Whether a stand-in takes it.
    package var isForStandIn: Bool {
        switch self {
        case .messages, .appended, .unreachable, .gone, .connected, .renewals, .leasesAnswered: true
        case .proposals, .reads, .committed, .restored, .snapshotSaved, .defragmented, .databaseRemoved,
            .snapshotReported, .versions, .removedByPeers, .decided, .snapshotCompared:
            false
        }
    }
}

extension MemberLoop {
    /// Raft's part of a turn, while a whole one waits for the file (``StoreUse``) or between two: heartbeats, votes, appends and
    /// forwarded proposals go on however slow the store is, and a follower forwards renewals. What is committed meanwhile is applied by the next whole turn.
    package func standIn(_ events: [Event], at now: Int64, stamp: Int64 = 0) -> Dispatch {
        wakeRaft(at: now, stamp: stamp)
        let mayUseStore = exchange(&core.mayUseStore, with: false)
        isStandingIn = true
        defer { (core.mayUseStore, isStandingIn) = (mayUseStore, false) }
        let orderedErrands = pending.errands.count
        for event in events {
            invariant(event.isForStandIn, "a stand-in was given an event for the state machine")
            take(event)
        }
        if timers.takeTick(now: now) { tickRaft() }
        requests.limitUncommitted(now: now, pace: pace)
        // What goes to a new leader must be told from what went to the old one, which a whole turn does.
        if core.term == failover.term { requests.propose(to: core, now: now, stamp: stamp) }
        let (messages, appends) = core.processRaft(now: now)
        order(messages: messages, appends: appends)
        if !core.isLeader {
            // What it took while it led goes to its successor.
            var abandoned: [Renewal] = []
            for case .renewals(let batch, _) in reads.takeRenewals() {
                run { abandoned += renewals.abandon(batch, &$0) }
            }
            run { leases.forwardAsStandIn(abandoned, &$0) }
            run { leases.send(&$0) }
        }
        var dispatch = takeOutgoing()
        // The errands of the waiting turn keep their place. Its renewals do not: their clients send the next only after a response.
        dispatch.errands = Array(pending.errands[orderedErrands...])
        pending.errands.removeLast(dispatch.errands.count)
        dispatch.renewals = exchange(&pending.renewals, with: [])
        return dispatch
    }
}
