import EtcdMembership

/// Proposes a starting member's name and client URLs, repeatedly until they are applied. Then the member is ready:
/// everything that was committed before it started is applied too, above all the users and their permissions.
package struct Publication: Sendable {
    let attributes: PublishedAttributes
    private var isDone = false
    private var due: Int64
    /// The ids of these proposals. Any of them will do: a member that is far behind applies the first one long before
    /// the last.
    private var requests: [UInt64] = []

    /// A member with these `attributes` that starts at `now`, in milliseconds.
    package init(_ attributes: PublishedAttributes, now: Int64) {
        self.attributes = attributes
        due = now
    }

    /// Proposes the attributes if that is due.
    mutating func proposeIfDue(_ context: inout LoopContext) {
        guard !isDone, context.raft.leader != 0, context.now >= due, context.clusterEntries.knowsVersions else {
            return
        }
        // The first proposals may be lost on connections that are still being made, so they are repeated soon. Later
        // ones have as much time as any request.
        let settings = context.settings
        let pause = settings.electionMilliseconds << min(requests.count, 10)
        due = context.now + min(pause, settings.requestTimeout)
        let id = context.nextRequestID()
        requests.append(id)
        context.submit(context.clusterEntries.publication(of: attributes, id: id), id: id)
    }

    /// Whether the member became ready in the turn that returned `output`; true only once.
    ///
    /// Only a proposal of this run counts. The log may also contain the same attributes from an earlier run, but
    /// applying those shows nothing: the member may still be behind the others by any number of entries.
    mutating func becomesReady(after output: MemberCore.Output, _ context: borrowing LoopContext) -> Bool {
        guard !isDone, context.applier.cluster.members[context.settings.memberID] != nil else { return false }
        isDone = output.outcomes.contains { outcome in
            guard case .message = outcome.reply else { return false }
            return requests.contains(outcome.requestID)
        }
        // A leader that is gone may have lost the request, and a snapshot does not show whether it includes the
        // request.
        if output.leaderChanged || output.restored { due = .min }
        return isDone
    }
}
