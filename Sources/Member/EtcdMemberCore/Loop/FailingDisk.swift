/// What waits until a member with a failed disk has given up its leadership.
enum AfterHandover {
    /// The log can still be written, so what is acknowledged meanwhile is kept.
    case end(EndReason)
    case call(() -> Void)
}

extension MemberLoop {
    /// The disk has failed. `handedOver` is called once this member no longer leads, or if no other member could take
    /// over.
    package func diskFailed(handedOver: @escaping () -> Void) {
        afterHandover = .call(handedOver)
        core.diskFailed()
        asksForTurn()
    }

    /// Ends the loop with `reason` once this member no longer leads, within an election timeout.
    func endAfterHandover(_ reason: EndReason) {
        guard afterHandover == nil, !core.diskHasFailed else { return }
        note(.givesUp(reason))
        afterHandover = .end(reason)
        core.diskFailed()
        asksForTurn()
    }

    /// Reports the state of the log's disk, and then whether a member that must exit may do so.
    func noteDisk(_ notices: [DiskNotice]) {
        for notice in notices { note(.disk(notice, hasFailed: core.diskHasFailed)) }
        guard let waiting = afterHandover, !core.isLeader || core.confState.voters.count == 1 else { return }
        afterHandover = nil
        switch waiting {
        case .end(let reason): pending.end = reason
        case .call(let body): pending.callbacks.append(body)
        }
    }
}
